/** What the page and the server say to each other. */
import { defineEvents, type Schema } from "flotilla/events";
import { z } from "zod";

export const chat: { events: { message: Schema<{ text: string }> } } = defineEvents({
  events: { message: z.object({ text: z.string().trim().min(1).max(2_000) }) },
});
