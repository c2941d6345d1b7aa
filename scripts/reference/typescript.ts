/** `components/arguments.ts`: the argument types for TypeScript programs, with the texts that an editor shows. */
import { formatFieldDescription } from "./format-field";
import type { Field, Model, ObjectType, Shape } from "./model";

const FILE_HEADER = `/**
 * The arguments of the resources, with the texts that an editor shows. Generated from their schemas by \`npm run reference\`: do
 * not edit.
 */
`;

/**
 * The argument types that are written by hand, beside their classes in components/. The component's consumers and checks have
 * another form than in its schema, and the monitoring takes its migration as a resource.
 */
const HANDWRITTEN_TYPES = ["ZooKeeperMigration", "ZooKeeperMonitoring"];

export function renderArgumentTypes({ types }: Model): string {
  const generatedTypes = [...types.values()].filter(({ name }) => !HANDWRITTEN_TYPES.includes(name));
  return [FILE_HEADER, ...generatedTypes.map(renderInterface)].join("\n");
}

function renderInterface({ name, fields }: ObjectType): string {
  return [`export interface ${name} {`, ...fields.map(renderProperty), "}", ""].join("\n");
}

function renderProperty(field: Field): string {
  const defaultTag =
    field.defaultValue === undefined ? "" : `\n   * @default ${JSON.stringify(field.defaultValue)}`;
  const comment = `  /**\n   * ${formatFieldDescription(field)}${defaultTag}\n   */`;
  return `${comment}\n  readonly ${field.key}${field.isRequired ? "" : "?"}: ${toTypeScriptType(field.shape)};`;
}

function toTypeScriptType(shape: Shape): string {
  switch (shape.kind) {
    case "text":
      return shape.words?.map((word) => JSON.stringify(word)).join(" | ") ?? "string";
    case "number":
      return "number";
    case "boolean":
      return shape.only === false ? "false" : "boolean";
    case "list":
      return `(${toTypeScriptType(shape.of)})[]`;
    case "map":
      return `Readonly<Record<string, ${toTypeScriptType(shape.of)}>>`;
    case "hosts":
      return `Readonly<Record<string, ${toTypeScriptType(shape.of)}>> | readonly string[] | string`;
    case "named":
      return `Readonly<Record<string, ${toTypeScriptType(shape.of)}>> | readonly (${toTypeScriptType(shape.of)})[]`;
    case "choice":
      return shape.of.map(toTypeScriptType).join(" | ");
    case "object":
      return shape.name;
  }
}
