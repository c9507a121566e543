/**
 * A witness: the third voter of a cluster of two nodes. It takes no clients and does not store the shared state.
 * It has the flags of `examples/node.ts`. With `--data-dir` it can vote again right after a restart. Without
 * `--data-dir`, it can vote again once both nodes are running.
 *
 *     deno run -A examples/witness.ts --dev --id w --port 8082 --nodes a@127.0.0.1:8080,b@127.0.0.1:8081
 *     bun run examples/witness.ts --dev --id w --port 8082 --nodes a@127.0.0.1:8080,b@127.0.0.1:8081
 *     node examples/witness.ts --dev --id w --port 8082 --nodes a@127.0.0.1:8080,b@127.0.0.1:8081
 *
 * Start the other two nodes with `--dev --witness w`, and name the witness in their `--nodes` as well.
 */
import { runNode } from "../cli/node_run.ts";

await runNode({ file: "examples/witness.ts", isWitness: true });
