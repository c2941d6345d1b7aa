/** Generates all files that are made from the schemas of the arguments, and the list of codes. Returns their texts by path. */
import { codesPage } from "./codes";
import { Model } from "./model";
import { packageSchemaOf } from "./package-schema";
import { pageOf } from "./page";
import { stackSchemaOf } from "./stack-schema";
import { typescriptOf } from "./typescript";

export function generate(): Readonly<Record<string, string>> {
  const model = new Model();
  const json = (value: unknown) => `${JSON.stringify(value, null, 2)}\n`;
  return {
    "providers/arguments.ts": typescriptOf(model),
    "cli/plugin/schema.json": json(packageSchemaOf(model)),
    "docs/reference.md": pageOf(model),
    "docs/codes.md": codesPage(),
    // This must come last, because it adds types that only the stack has.
    "docs/stack.schema.json": json(stackSchemaOf(model)),
  };
}
