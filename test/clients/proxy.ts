/** The settings of nginx, with round robin and two listeners: `open` passes WebSockets on, and `strict` refuses them. */

/** nginx also serves the files in `folder` under `/page/`. */
export function directivesOf({ strict }, nodes, folder) {
  return {
    http: `types { text/html html; text/javascript js; }
      log_format brief '$server_port $request_method $uri $status $http_user_agent';
      map $http_upgrade $connection_header { "" ""; default upgrade; }
      map $server_port:$http_upgrade $is_refused { ~^${strict}:. 1; }
      upstream nodes { ${nodes.map(({ port }) => `server 127.0.0.1:${port} max_fails=0;`).join(" ")} }`,
    server: `listen 127.0.0.1:${strict};
      access_log access.log brief;
      location /page/ { root ${folder}; }
      location / {
        if ($is_refused) { return 403; }
        proxy_pass http://nodes;
        proxy_http_version 1.1;
        proxy_set_header Upgrade $http_upgrade;
        proxy_set_header Connection $connection_header;
        proxy_set_header Host $http_host;
        proxy_set_header X-Forwarded-For $remote_addr;
      }`,
  };
}

/** Counts the finished requests to `port` that match `pattern`: the method, path, status and user agent. */
export function countRequests(log, port, pattern) {
  return log.match(new RegExp(`^${port} ${pattern}$`, "gm"))?.length ?? 0;
}
