/** Short forms for JSON Schema and OpenAPI. */

export type Schema = Readonly<Record<string, unknown>>;
/** By name. A name that ends with `?` is optional. */
export type Fields = Readonly<Record<string, Schema>>;
/** The schema of a body, by media type. */
export type Bodies = Readonly<Record<string, Schema>>;

export const text: Schema = { type: "string" };
export const whole: Schema = { type: "integer" };
export const number: Schema = { type: "number" };
export const flag: Schema = { type: "boolean" };
export const anything: Schema = {};
export const anyObject: Schema = { type: "object" };
export const time: Schema = { type: "number", description: "In milliseconds since 1970." };
export const base64: Schema = { type: "string", contentEncoding: "base64" };

export const about = (schema: Schema, description: string): Schema => ({ ...schema, description });
export const ref = (name: string): Schema => ({ $ref: `#/components/schemas/${name}` });
export const list = (items: Schema): Schema => ({ type: "array", items });
export const map = (values: Schema): Schema => ({ type: "object", additionalProperties: values });
export const words = (...values: readonly string[]): Schema => ({ type: "string", enum: values });
export const orNull = (schema: Schema): Schema => ({ ...schema, type: [schema.type, "null"] });
export const json = (schema: Schema): Bodies => ({ "application/json": schema });

export function object(fields: Fields): Schema {
  const entries = Object.entries(fields).map(([name, schema]) => [name.replace("?", ""), schema]);
  const required = Object.keys(fields).filter((name) => !name.endsWith("?"));
  return { type: "object", properties: Object.fromEntries(entries), ...required.length > 0 && { required } };
}

/** A message has one of these fields. */
export const DATA: Fields = {
  "text?": about(text, "The message, if it is text."),
  "base64?": about(base64, "The message, if it is binary."),
};

export function parametersOf(place: "query" | "header", fields: Fields = {}): Schema[] {
  return Object.entries(fields).map(([name, { description, ...schema }]) => ({
    name: name.replace("?", ""),
    in: place,
    ...!name.endsWith("?") && { required: true },
    description,
    schema,
  }));
}

export function contentOf(bodies: Bodies): Schema {
  return Object.fromEntries(Object.entries(bodies).map(([type, schema]) => [type, { schema }]));
}
