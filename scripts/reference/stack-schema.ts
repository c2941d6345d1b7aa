/** `docs/stack.schema.json`: the JSON Schema with which an editor completes and validates `Pulumi.*.yaml`. */
import { stackSchema } from "../../stacks/configuration";
import type { Field, Model, Shape } from "./model";
import { formatField } from "./say";

type Json = Readonly<Record<string, unknown>>;

/** The form in which `pulumi config set --secret` stores a value. */
const ENCRYPTED = { type: "object", properties: { secure: { type: "string" } }, required: ["secure"] };

export function stackSchemaOf(model: Model): Json {
  const component = model.type("ZooKeeperMigration").fields;
  const keys = Object.entries(stackSchema.shape).map(
    ([key, schema]) => component.find((field) => field.key === key) ?? model.fieldOf(key, schema, "Stack"),
  );
  const properties = keys.map((field) => [`pulumi-zookeeper:${field.key}`, propertyOf(field)] as const);
  return {
    $schema: "http://json-schema.org/draft-07/schema#",
    title: "The configuration of a stack of pulumi-zookeeper",
    type: "object",
    properties: {
      config: {
        type: "object",
        properties: Object.fromEntries(properties),
        // Allow configuration keys of other programs and of Pulumi itself.
        patternProperties: { "^(?!pulumi-zookeeper:)": {} },
        additionalProperties: false,
      },
    },
    definitions: Object.fromEntries(
      [...model.types.values()].map(({ name, fields }) => [name, objectOf(fields)]),
    ),
  };
}

function objectOf(fields: readonly Field[]): Json {
  return {
    type: "object",
    properties: Object.fromEntries(fields.map((field) => [field.key, propertyOf(field)])),
    // A secret may be missing here, because it can be set with a key of its own, such as `clickhousePassword`.
    required: fields.filter(({ isRequired, isSecret }) => isRequired && !isSecret).map(({ key }) => key),
    additionalProperties: false,
  };
}

function propertyOf(field: Field): Json {
  const schema = schemaOf(field.shape);
  const about = { description: formatField(field), default: field.standard };
  // JSON Schema ignores everything beside a `$ref`.
  if ("$ref" in schema) return { ...about, allOf: [schema] };
  return field.isSecret ? { ...about, anyOf: [schema, ENCRYPTED] } : { ...about, ...schema };
}

function schemaOf(shape: Shape): Json {
  switch (shape.kind) {
    case "text":
      return shape.words ? { enum: shape.words } : { type: "string" };
    case "number":
      return { type: shape.isWhole ? "integer" : "number" };
    case "truth":
      return shape.only === false ? { const: false } : { type: "boolean" };
    case "list":
      return { type: "array", items: schemaOf(shape.of) };
    case "map":
    case "named":
      return { type: "object", additionalProperties: schemaOf(shape.of) };
    case "choice":
      return { anyOf: shape.of.map(schemaOf) };
    case "object":
      return { $ref: `#/definitions/${shape.name}` };
  }
}
