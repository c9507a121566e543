/** `npm run game -- [PORT]`: serves the page with Vite, in front of three nodes that can be killed. */
import { startPlayground } from "../playground/start.ts";

await startPlayground(import.meta.url, "^/(parties|ws)");
