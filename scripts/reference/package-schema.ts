/** `cli/plugin/schema.json`: the package for Pulumi's other languages. Pulumi generates typed SDKs from it. */
import type { Field, Model, Shape } from "./model";
import type { Output, Resource } from "./resources";
import { OUTPUT_TYPES, RESOURCES } from "./resources";
import { capital } from "./model";
import { formatField } from "./say";

type Json = Readonly<Record<string, unknown>>;

export function packageSchemaOf(model: Model): Json {
  const own = new Set(RESOURCES.map(({ name }) => name));
  const inputs = [...model.types.values()].filter(({ name }) => !own.has(name));
  return {
    name: "zookeeper",
    displayName: "ZooKeeper",
    description: "Moves ZooKeeper from one set of hosts to another, and back.",
    keywords: ["zookeeper", "migration", "clickhouse", "pegasus"],
    license: "MIT",
    language: {
      go: { respectSchemaVersion: true, importBasePath: "example.com/pulumi-zookeeper/sdk/go/zookeeper" },
      nodejs: { respectSchemaVersion: true },
      python: { respectSchemaVersion: true, pyproject: { enabled: true } },
    },
    types: Object.fromEntries([
      ...inputs.map(({ name, fields }) => [
        tokenOf(name),
        { type: "object", properties: propertiesOf(fields), required: requiredOf(fields) },
      ]),
      ...Object.entries(OUTPUT_TYPES).map(([name, fields]) => [
        tokenOf(name),
        { type: "object", ...outputsOf(fields) },
      ]),
    ]),
    resources: Object.fromEntries(RESOURCES.map((one) => [tokenOf(one.name), resourceOf(model, one)])),
  };
}

function resourceOf(model: Model, { text, argumentsType, isComponent, outputs }: Resource): Json {
  const { fields } = model.type(argumentsType);
  return {
    description: `${capital(text)}.`,
    isComponent,
    inputProperties: propertiesOf(fields),
    requiredInputs: requiredOf(fields),
    ...outputsOf(outputs),
  };
}

function propertiesOf(fields: readonly Field[]): Json {
  return Object.fromEntries(
    fields.map((field) => [
      field.key,
      { description: describe(field), ...typeOf(field.shape), secret: field.isSecret || undefined },
    ]),
  );
}

/** Defaults are only described here. The provider sets them, so they are the same for every language. */
function describe(field: Field): string {
  const { standard } = field;
  return formatField(field) + (standard === undefined ? "" : ` Default: \`${String(standard)}\`.`);
}

function requiredOf(fields: readonly Field[]): string[] {
  return fields.filter(({ isRequired }) => isRequired).map(({ key }) => key);
}

function outputsOf(outputs: Readonly<Record<string, Output>>): Json {
  const all = Object.entries(outputs);
  return {
    properties: Object.fromEntries(
      all.map(([key, { text, shape }]) => [key, { description: `${capital(text)}.`, ...typeOf(shape) }]),
    ),
    required: all.filter(([, { isOptional }]) => isOptional !== true).map(([key]) => key),
  };
}

function typeOf(shape: Shape): Json {
  switch (shape.kind) {
    case "text":
      return { type: "string" };
    case "number":
      return { type: shape.isWhole ? "integer" : "number" };
    case "truth":
      return { type: "boolean" };
    case "list":
      return { type: "array", items: typeOf(shape.of) };
    case "map":
    case "named":
      return { type: "object", additionalProperties: typeOf(shape.of) };
    case "choice":
      return { oneOf: shape.of.map(typeOf) };
    case "object":
      return { $ref: `#/types/${tokenOf(shape.name)}` };
  }
}

function tokenOf(name: string): string {
  return `zookeeper:index:${name}`;
}
