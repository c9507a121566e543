# docker build -t flotilla examples/deploy
FROM node:24-slim
# The name of the package, with a version if you like, or the URL of a tarball.
ARG PACKAGE=flotilla
RUN npm install --global "$PACKAGE" && mkdir /data && chown node /data
USER node
ENV FLOTILLA_HOST=0.0.0.0 FLOTILLA_PORT=8080 FLOTILLA_DATA_DIR=/data
EXPOSE 8080
HEALTHCHECK CMD ["node", "-e", "fetch('http://127.0.0.1:8080/readyz').then(({ ok }) => process.exit(ok ? 0 : 1))"]
ENTRYPOINT ["flotilla"]
CMD ["serve"]
