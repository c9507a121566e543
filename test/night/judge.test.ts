/** The judge of the night finds what it is there to find. */
import { expect, test } from "bun:test";
import { Reading, Topic } from "./judge.ts";

/** `story` has what a reader got, and `!` for each alarm. All numbers were acknowledged, except 3. */
async function verdictOn(story) {
  const topic = new Topic("room"), reading = new Reading(topic, {}), words = story.split(" ");
  reading.begin();
  while (topic.sent < Number(words.at(-1))) {
    await topic.speak(() => topic.sent === 3 && Promise.reject(new Error("lost"))).catch(() => {});
  }
  for (const word of words) word === "!" ? reading.told() : reading.got(topic.textOf(word));
  return await reading.settle(() => true).then(() => "passes", ({ message }) => message);
}

test.each([
  ["1 2 4", "passes"],
  ["1 ! 5 6", "passes"],
  ["1 5 6 ! 7", "passes"],
  ["1 4", "was not told that it lacks 2 in room"],
  ["2 3 4 5 6 7 8 ! 10", "was not told that it lacks 1 in room"],
  ["! 2 3 4 5 6 7 8 ! 9", "got a false alarm in room"],
  ["1 2 3 3 4", "got a message of room twice"],
  ["2 1 4", "got 2,1 in room"],
])("the judge's verdict on a reader of '%s' is: %s", async (story, verdict) => {
  expect(await verdictOn(story)).toBe(verdict);
});

test("the judge waits for an alarm that follows the messages after a gap", async () => {
  const topic = new Topic("room"), reading = new Reading(topic, {});
  reading.begin();
  while (topic.sent < 3) await topic.speak(() => {});
  reading.got(topic.textOf(3));
  const settled = reading.settle();
  setTimeout(() => (reading.told(), reading.got(topic.textOf(4))), 20);
  expect(await settled).toBe(undefined);
});
