import { FlotillaError } from "../../errors.ts";
import { orFromNpm } from "./npm_package.ts";

type AiModule = Pick<typeof import("ai"), "safeValidateWebSocketChatTransportRequest">;

/** Loads the AI SDK, which only `chatServer()` needs. Rejects with `unsupported` if it is missing or too old. */
export async function loadAi(): Promise<AiModule> {
  let ai: AiModule;
  try {
    ai = await import("ai");
  } catch (thrown) {
    ai = await orFromNpm<AiModule>("ai@^7.1.0")(thrown);
  }
  if ("safeValidateWebSocketChatTransportRequest" in (ai as object)) return ai;
  throw new FlotillaError(
    "unsupported",
    'the npm package ai is too old for chatServer(): run npm install "ai@^7.1.0"',
  );
}
