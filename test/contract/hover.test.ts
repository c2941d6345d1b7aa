/**
 * An editor shows the documentation of every argument at every depth, because the types that wrap the arguments
 * preserve it.
 */
import { join } from "node:path";
import ts from "typescript";
import type { Field, Shape } from "../../scripts/reference/model";
import { Model } from "../../scripts/reference/model";
import { formatFieldDescription } from "../../scripts/reference/format-field";

const model = new Model();
const entry = join(__dirname, "../../components/index.ts");
const program = ts.createProgram([entry], {
  target: ts.ScriptTarget.ES2022,
  module: ts.ModuleKind.CommonJS,
  jsx: ts.JsxEmit.ReactJSX,
  strict: true,
  skipLibCheck: true,
  types: ["node"],
});
const checker = program.getTypeChecker();

function getArgsType(name: string): ts.Type {
  const module = checker.getSymbolAtLocation(program.getSourceFile(entry)!)!;
  const found = checker.getExportsOfModule(module).find((symbol) => symbol.name === name)!;
  return checker.getDeclaredTypeOfSymbol(checker.getAliasedSymbol(found));
}

/** Paths of the fields below a type for which an editor shows no documentation, or the wrong text. */
function findUndocumentedFields(types: readonly ts.Type[], fields: readonly Field[], path: string): string[] {
  return fields.flatMap((field) => {
    const place = `${path}.${field.key}`;
    const written = types.flatMap((type) => checker.getPropertyOfType(type, field.key) ?? []);
    const texts = written.map((property) =>
      ts.displayPartsToString(property.getDocumentationComment(checker)),
    );
    // Do not descend into `proxy`: a jump host has the same type as the connection, which is already checked.
    const inner = field.key === "proxy" ? [] : written.map((property) => checker.getTypeOfSymbol(property));
    return [
      ...(texts.includes(formatFieldDescription(field)) ? [] : [place]),
      ...findUndocumentedNestedFields(inner, field.shape, place),
    ];
  });
}

function findUndocumentedNestedFields(types: readonly ts.Type[], shape: Shape, path: string): string[] {
  // Expand unions, because each argument's type also allows a promise or a Pulumi output.
  const all = types.flatMap((type) => (type.isUnion() ? type.types : [type]));
  if (all.length === 0) return [];
  if (shape.kind === "object") return findUndocumentedFields(all, model.getType(shape.name).fields, path);
  if (shape.kind === "choice")
    return shape.of.flatMap((option) => findUndocumentedNestedFields(all, option, path));
  if (shape.kind !== "map" && shape.kind !== "named" && shape.kind !== "list") return [];
  const kind = shape.kind === "list" ? ts.IndexKind.Number : ts.IndexKind.String;
  const inner = all.flatMap((type) => checker.getIndexTypeOfType(type, kind) ?? []);
  return inner.length === 0 ? [path] : findUndocumentedNestedFields(inner, shape.of, path);
}

test.each([
  ["ZooKeeperEnsembleArgs", "Ensemble"],
  ["ZooKeeperMigrationArgs", "ZooKeeperMigration"],
])("%s shows the documentation of every field", (name, type) => {
  const { fields } = model.getType(type);
  // Skip these fields: in TypeScript they take resources, so their documentation differs from the schema's.
  const own = ["source", "target", "consumers", "verify", "monitoring"];
  const plain = name === "ZooKeeperMigrationArgs" ? fields.filter(({ key }) => !own.includes(key)) : fields;
  expect(findUndocumentedFields([getArgsType(name)], plain, name)).toEqual([]);
});
