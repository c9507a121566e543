# Three nodes. Put SECRET, API_TOKEN and JWT_SECRET into .env, each from: openssl rand -hex 32
x-node: &node
  build: { context: ../.., dockerfile: examples/deploy/Dockerfile }
  configs: [{ source: flotilla, target: /etc/flotilla.jsonc }]
  restart: unless-stopped
  stop_grace_period: 45s # a node may take 34 s to hand its clients over

x-settings: &settings
  FLOTILLA_NODES: ws://a:8080,ws://b:8080,ws://c:8080
  FLOTILLA_SECRET: ${SECRET:?set SECRET in .env}
  FLOTILLA_API_TOKEN: ${API_TOKEN:?set API_TOKEN in .env}
  FLOTILLA_MONITOR_TOKEN: ${MONITOR_TOKEN:-} # for Prometheus
  FLOTILLA_READ_TOKEN: ${READ_TOKEN:-} # also reads histories and inboxes
  FLOTILLA_JWT_SECRET: ${JWT_SECRET:?set JWT_SECRET in .env}
  FLOTILLA_ORIGINS: ${ORIGINS:-http://localhost:5173}
  FLOTILLA_CONFIG: /etc/flotilla.jsonc

configs:
  flotilla: { file: flotilla.jsonc }

services:
  a:
    <<: *node
    ports: ["127.0.0.1:8081:8080"]
    volumes: ["a:/data"]
    environment:
      <<: *settings
      FLOTILLA_ID: a
      FLOTILLA_NODE_URL: ws://a:8080
      FLOTILLA_PUBLIC_URL: ws://127.0.0.1:8081
  b:
    <<: *node
    ports: ["127.0.0.1:8082:8080"]
    volumes: ["b:/data"]
    environment:
      <<: *settings
      FLOTILLA_ID: b
      FLOTILLA_NODE_URL: ws://b:8080
      FLOTILLA_PUBLIC_URL: ws://127.0.0.1:8082
  c:
    <<: *node
    ports: ["127.0.0.1:8083:8080"]
    volumes: ["c:/data"]
    environment:
      <<: *settings
      FLOTILLA_ID: c
      FLOTILLA_NODE_URL: ws://c:8080
      FLOTILLA_PUBLIC_URL: ws://127.0.0.1:8083

volumes:
  a:
  b:
  c:
