/** Starts Debian's `nginx` on loopback. */
import { readFileSync } from "node:fs";
import { startChild } from "./child.ts";
import { emptyFolder } from "./getting.ts";
import { until } from "./until.ts";

/** Serves `port` with the directives `server`. `http` has those that stand beside it, such as an `upstream`. */
export async function startNginx(port, { http, server }) {
  const folder = emptyFolder();
  const temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map((each) =>
    `${each}_temp_path ${each};`
  );
  const config = `daemon off; master_process off; pid nginx.pid; events {}
    http { access_log access.log; ${
    temporary.join(" ")
  } ${http} server { listen 127.0.0.1:${port}; ${server} } }`;
  const args = ["-p", folder.path, "-e", "stderr", "-c", folder.write("nginx.conf", config)];
  const child = startChild("/usr/sbin/nginx", args);
  const answers = () => fetch(`http://127.0.0.1:${port}`, { method: "HEAD" }).then(() => true, () => false);
  await until("nginx to start", answers).catch(async (error) => {
    await child.kill();
    throw new Error(`${error.message}\n${child.output}`);
  });
  return {
    accessLog: () => readFileSync(`${folder.path}/access.log`, "utf8"),
    async [Symbol.asyncDispose]() {
      await child.kill();
      await folder[Symbol.asyncDispose]();
    },
  };
}
