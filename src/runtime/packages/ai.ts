import { orFromNpm } from "./npm_package.ts";

type AiModule = Pick<typeof import("ai"), "safeValidateWebSocketChatTransportRequest">;

/** Loads the AI SDK, which only `chatServer()` needs. Rejects with `unsupported` if it is not installed. */
export async function loadAi(): Promise<AiModule> {
  try {
    return await import("ai");
  } catch (thrown) {
    return await orFromNpm<AiModule>("ai@^7.0.0")(thrown);
  }
}
