/**
 * A complete node. It serves clients at `/ws`, other nodes at `/cluster`, the HTTP API at `/api`, and health
 * checks at `/healthz` and `/readyz`.
 *
 *     deno run -A examples/node.ts --dev --port 8080
 *     bun run examples/node.ts --dev --port 8081 --nodes ws://127.0.0.1:8080
 *     node examples/node.ts --dev --port 8082 --nodes ws://127.0.0.1:8080
 *
 * `--dev` is for development on one machine. Without it, nodes need a shared `--secret`, and the API needs a
 * token. Unless you give one, the node makes one, and prints it after the address of its console. Without a
 * sign-in such as `--jwt-secret`, this example admits everybody, but only while it listens on loopback.
 *
 * With `--config examples/deploy/flotilla.jsonc` on all nodes, each room keeps its latest messages, and an SDK
 * client that returns gets those that it has missed. The nodes keep the messages themselves, which needs a
 * majority of them. With `--logs redis://host:6379`, Redis keeps the messages.
 *
 * On SIGTERM or SIGINT the node moves its clients to other nodes and exits. A second signal ends it at once.
 */
import { runNode } from "../cli/node_run.ts";

await runNode({ file: "examples/node.ts", isExample: true });
