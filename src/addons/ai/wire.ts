/**
 * What `useAssistant` and `chatServer` add to the frames of the AI SDK's `WebSocketChatTransport`, which ignores all of it.
 *
 * - The page gives each question an id, in the header `QUESTION_HEADER`. A `send` with a known id follows the existing
 *   answer, and a `resume` with an id follows that answer instead of the latest one.
 * - `start` has the `questionId` of its answer, if that has one.
 * - A `chunk` has `isEarlier` if it repeats a part that the page which asked has already.
 */
export const QUESTION_HEADER = "flotilla-question";

/** The text of an error that may pass, such as an election in the store. */
export const NOT_AVAILABLE = "The answer is not available.";

export function isQuestionId(value: unknown): value is string {
  return typeof value === "string" && /^[0-9a-f]{24}$/.test(value);
}
