/** Checks bodies against docs/openapi.json. */
import { Ajv2020 } from "ajv/dist/2020.js";
import { textOf } from "./source.ts";

export const DOCUMENT = JSON.parse(textOf("docs/openapi.json"));

const ajv = new Ajv2020({ allowUnionTypes: true });
const checks = new Map();

/** Inlines the references, and closes all objects, so that a field which the document lacks is an error. */
function strict(schema) {
  return JSON.parse(JSON.stringify(schema), (_, value) => {
    if (value?.$ref) return strict(DOCUMENT.components.schemas[value.$ref.split("/").at(-1)]);
    return value?.properties ? { ...value, additionalProperties: false } : value;
  });
}

/** Returns what is wrong with a body, by a request body or a response of the document. Only JSON is looked into. */
export function problemsOf(described, type, body) {
  const schema = described?.content?.[type]?.schema;
  if (schema === undefined) return [`no content of the type ${type}`];
  if (type !== "application/json") return [];
  const check = checks.get(schema) ?? ajv.compile(strict(schema));
  checks.set(schema, check);
  return check(body) ? [] : [...check.errors, body];
}
