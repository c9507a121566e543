import type { ChannelMessage, MessageGap, MessageReader } from "../../node/contract.ts";

type Event = Omit<ChannelMessage, "data"> & { readonly data: unknown };
type Next = IteratorResult<Event | MessageGap, undefined>;

/** Yields the gaps of `messages`, and those of its messages for which `read` has a value. */
export function eventReader(
  messages: MessageReader<ChannelMessage, boolean>,
  read: (data: ChannelMessage["data"]) => Promise<{ readonly value: unknown } | undefined>,
): MessageReader<Event, boolean> {
  const next = async (): Promise<Next> => {
    for (;;) {
      const result = await messages.next();
      if (result.done || result.value.gap) return result;
      const event = await read(result.value.data);
      if (event !== undefined) return { done: false, value: { ...result.value, data: event.value } };
    }
  };
  let last: Promise<unknown> = Promise.resolve();
  return {
    position: messages.position,
    next: () => last = last.then(next, next),
    return: () => messages.return(),
    [Symbol.asyncIterator]() {
      return this;
    },
  };
}
