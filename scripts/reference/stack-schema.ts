/** `docs/stack.schema.json`: the JSON Schema with which an editor completes and validates `Pulumi.*.yaml`. */
import { stackSchema } from "../../core/configuration/stack-keys";
import { formatFieldDescription } from "./format-field";
import type { Field, Model, Shape } from "./model";

type Json = Readonly<Record<string, unknown>>;

/** The form in which `pulumi config set --secret` stores a value. */
const ENCRYPTED = { type: "object", properties: { secure: { type: "string" } }, required: ["secure"] };

export function buildStackJsonSchema(model: Model): Json {
  const componentFields = model.getType("ZooKeeperMigration").fields;
  // A key of the stack that is also an argument of the component is described in the same way.
  const stackFields = Object.entries(stackSchema.shape).map(
    ([key, schema]) =>
      componentFields.find((field) => field.key === key) ?? model.toField(key, schema, "Stack"),
  );
  const properties = stackFields.map(
    (field) => [`pulumi-zookeeper:${field.key}`, toPropertySchema(field)] as const,
  );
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
      [...model.types.values()].map(({ name, fields }) => [name, toObjectSchema(fields)]),
    ),
  };
}

function toObjectSchema(fields: readonly Field[]): Json {
  return {
    type: "object",
    properties: Object.fromEntries(fields.map((field) => [field.key, toPropertySchema(field)])),
    // A secret may be missing here, because it can be set with a key of its own, such as `clickhousePassword`.
    required: fields.filter(({ isRequired, isSecret }) => isRequired && !isSecret).map(({ key }) => key),
    additionalProperties: false,
  };
}

function toPropertySchema(field: Field): Json {
  const schema = toJsonSchema(field.shape);
  const annotations = { description: formatFieldDescription(field), default: field.defaultValue };
  // Wrap a `$ref` in `allOf`, because JSON Schema would ignore the description and default beside it.
  if ("$ref" in schema) return { ...annotations, allOf: [schema] };
  return field.isSecret ? { ...annotations, anyOf: [schema, ENCRYPTED] } : { ...annotations, ...schema };
}

function toJsonSchema(shape: Shape): Json {
  switch (shape.kind) {
    case "text":
      return shape.words ? { enum: shape.words } : { type: "string" };
    case "number":
      return { type: shape.isWhole ? "integer" : "number" };
    case "boolean":
      return shape.only === false ? { const: false } : { type: "boolean" };
    case "list":
      return { type: "array", items: toJsonSchema(shape.of) };
    case "map":
    case "named":
      return { type: "object", additionalProperties: toJsonSchema(shape.of) };
    case "hosts":
      return {
        anyOf: [
          toJsonSchema({ ...shape, kind: "map" }),
          { type: "array", items: { type: "string" } },
          { type: "string" },
        ],
      };
    case "choice":
      return { anyOf: shape.of.map(toJsonSchema) };
    case "object":
      return { $ref: `#/definitions/${shape.name}` };
  }
}
