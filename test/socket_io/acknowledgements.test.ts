import { expect, test } from "bun:test";
import { Acknowledgements } from "../../src/socket_io/acknowledgements.ts";
import { decodeValue } from "../../src/socket_io/values.ts";
import { until } from "../support/until.ts";

const ignore = (): void => {};

test("simultaneous acknowledgements are batched, with one request in flight at a time", async () => {
  const batches: number[][] = [];
  let open = 0;
  const acknowledgements = new Acknowledgements(async (values) => {
    expect(++open).toBe(1);
    batches.push(values.map((value) => decodeValue(value) as number));
    await Promise.resolve();
    open--;
    if (batches.length === 2) throw new Error("the request was lost");
  }, ignore);
  const numbers = Array.from({ length: 2_500 }, (_, number) => number);
  for (const number of numbers) acknowledgements.add(number);
  await until("all were sent", () => batches.flat().length === numbers.length);
  expect(batches.flat()).toEqual(numbers);
  expect(batches.map(({ length }) => length)).toEqual([1, 1_000, 1_000, 499]);
  acknowledgements.add(2_500);
  expect(batches.at(-1)).toEqual([2_500]);
});

test("an acknowledgement that is too deeply nested to encode does not block later acknowledgements", async () => {
  const sent: unknown[] = [];
  const acknowledgements = new Acknowledgements(
    async (values) => void sent.push(...values.map(decodeValue)),
    ignore,
  );
  let nested: unknown = [];
  for (let level = 0; level < 400_000; level++) nested = [nested];
  for (const value of [1, nested, 2]) acknowledgements.add(value);
  await until("both were sent", () => sent.length === 2);
  expect(sent).toEqual([1, 2]);
});

test("large acknowledgements are split across requests to stay within the request size limit", async () => {
  const batches: number[] = [];
  const acknowledgements = new Acknowledgements(async (values) => void batches.push(values.length), ignore);
  for (let client = 0; client < 6; client++) acknowledgements.add("x".repeat(600_000));
  await until("all were sent", () => batches.reduce((sum, count) => sum + count, 0) === 6);
  expect(batches).toEqual([1, 2, 2, 1]);
});
