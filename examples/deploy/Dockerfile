# In the root of a clone: docker build -t flotilla -f examples/deploy/Dockerfile .
FROM node:24-slim AS build
WORKDIR /src
COPY . .
RUN npm ci --ignore-scripts && npm run prepack && npm pack --ignore-scripts

FROM node:24-slim
COPY --from=build /src/flotilla-*.tgz /tmp/flotilla.tgz
RUN npm install --global --cache /tmp/cache /tmp/flotilla.tgz redis@6 @upstash/redis@1 @cloudamqp/amqp-client@4 pg@8 \
  && rm -r /tmp/cache
RUN mkdir /data && chown node /data
USER node
ENV FLOTILLA_HOST=0.0.0.0 FLOTILLA_DATA_DIR=/data
VOLUME /data
EXPOSE 8080
# With TLS, or with a port from a flag or from --config, give the container a check of its own.
HEALTHCHECK CMD node -e "fetch('http://127.0.0.1:${FLOTILLA_PORT:-${PORT:-8080}}/readyz').then(({ ok }) => process.exit(ok ? 0 : 1))"
ENTRYPOINT ["flotilla"]
CMD ["serve"]
