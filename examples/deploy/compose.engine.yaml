# Two nodes without disks at ws://127.0.0.1:8080/ws, and the Redis that keeps their data. Put SECRET, API_TOKEN,
# JWT_SECRET and REDIS_PASSWORD into .env, each from: openssl rand -hex 32
#   docker compose -f compose.engine.yaml up
# Backends in this network reach the HTTP API at http://flotilla:8080.
services:
  flotilla:
    build: { context: ../.., dockerfile: examples/deploy/Dockerfile }
    deploy: { replicas: 2 }
    depends_on: [redis]
    configs: [{ source: flotilla, target: /etc/flotilla.jsonc }]
    restart: unless-stopped
    stop_grace_period: 45s # a node may take 34 s to hand its clients over
    environment:
      FLOTILLA_ENGINE: redis://:${REDIS_PASSWORD:?set REDIS_PASSWORD in .env}@redis:6379
      FLOTILLA_SECRET: ${SECRET:?set SECRET in .env}
      FLOTILLA_API_TOKEN: ${API_TOKEN:?set API_TOKEN in .env}
      FLOTILLA_JWT_SECRET: ${JWT_SECRET:?set JWT_SECRET in .env}
      FLOTILLA_ORIGINS: ${ORIGINS:-http://localhost:5173}
      FLOTILLA_PUBLIC_URL: ws://127.0.0.1:8080
      FLOTILLA_TRUST_PROXY: "1"
      FLOTILLA_CONFIG: /etc/flotilla.jsonc
  redis:
    image: redis:7
    command: --appendonly yes --maxmemory 1gb --requirepass ${REDIS_PASSWORD:?set REDIS_PASSWORD in .env}
    volumes: ["redis:/data"]
    restart: unless-stopped
  balancer:
    image: caddy:2
    ports: ["127.0.0.1:8080:8080"]
    configs: [{ source: balancer, target: /etc/caddy/Caddyfile }]
    restart: unless-stopped

configs:
  flotilla: { file: flotilla.jsonc }
  balancer:
    content: |
      :8080 {
        handle /ws {
          reverse_proxy {
            dynamic a flotilla 8080 {
              refresh 1s
            }
            lb_policy round_robin
            lb_try_duration 5s
            transport http {
              dial_timeout 2s
            }
          }
        }
        handle {
          respond 404
        }
      }

volumes:
  redis:
