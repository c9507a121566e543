/** Builds the OpenAPI document. `/api/openapi.json` loads this module, and `npm run format` writes docs/openapi.json. */
import { VERSION } from "../../../lib/version.ts";
import { type Bodies, contentOf, json, parametersOf, ref, type Schema, text } from "./notation.ts";
import { type Operation, OPERATIONS } from "./operations.ts";
import { SCHEMAS } from "./schemas.ts";
import { WEBHOOK_SCHEMAS, WEBHOOKS } from "./webhooks.ts";

/** The rights whose tokens may call an operation, by the weakest of them. */
const RIGHTS: Readonly<Record<Operation["right"], readonly string[]>> = {
  any: ["monitor", "read", "send", "all"],
  monitor: ["monitor", "read", "all"],
  read: ["read", "all"],
  send: ["send", "all"],
  all: ["all"],
};
const ERROR = json(ref("Error"));
const ERRORS =
  "400: the request is wrong. 401, 403: the token is wrong, or may not do this. 408: the body has " +
  "paused. 413: it is too long. 501: the cluster cannot do this. 503: try again. 504: it may have taken effect. " +
  "507: the store is full.";

/** `serverUrl` is what comes before `/api`. */
export function openApiDocument(serverUrl: string): Schema {
  const paths: Record<string, Record<string, Schema>> = {};
  for (const [tag, operations] of Object.entries(OPERATIONS)) {
    for (const [line, operation] of Object.entries(operations)) {
      const [method = "", path = ""] = line.split(" ");
      (paths[`/api${path}`] ??= {})[method.toLowerCase()] = operationOf(tag, path, operation);
    }
  }
  return {
    openapi: "3.1.0",
    info: {
      title: "Flotilla",
      version: VERSION,
      description: "The HTTP API of each node, and the requests that nodes send to a backend.",
      license: { name: "MIT", identifier: "MIT" },
    },
    servers: [{ url: serverUrl }],
    security: [{ token: [] }],
    tags: [...Object.keys(OPERATIONS), "Backend"].map((name) => ({ name })),
    paths,
    webhooks: WEBHOOKS,
    components: {
      securitySchemes: { token: { type: "http", scheme: "bearer" } },
      responses: { Error: responseOf(ERRORS, ERROR) },
      schemas: { ...SCHEMAS, ...WEBHOOK_SCHEMAS },
    },
  };
}

function operationOf(tag: string, path: string, operation: Operation): Schema {
  const { id, summary, right, query, headers, body, isBodyOptional, status = 200, answer } = operation;
  const parameters = [
    ...[...path.matchAll(/\{(\w+)\}/g)].map(([, name]) => ({
      name,
      in: "path",
      required: true,
      schema: text,
    })),
    ...parametersOf("query", query),
    ...parametersOf("header", headers),
  ];
  const answerHeaders = operation.answerHeaders &&
    Object.fromEntries(Object.entries(operation.answerHeaders).map(([name, schema]) => [name, { schema }]));
  const others = Object.entries(operation.others ?? {})
    .map((
      [code, other],
    ) => [code, typeof other === "string" ? responseOf(other, ERROR) : responseOf(...other)]);
  return {
    operationId: id,
    summary,
    description: `Rights that allow it: ${RIGHTS[right].join(", ")}.`,
    "x-rights": RIGHTS[right],
    tags: [tag],
    parameters: parameters.length > 0 ? parameters : undefined,
    requestBody: body && { required: !isBodyOptional, content: contentOf(body) },
    responses: {
      [status]: { ...responseOf(status === 202 ? "Begun." : "Done.", answer), headers: answerHeaders },
      ...Object.fromEntries(others),
      default: { $ref: "#/components/responses/Error" },
    },
  };
}

function responseOf(description: string, bodies?: Bodies): Schema {
  return { description, content: bodies && contentOf(bodies) };
}
