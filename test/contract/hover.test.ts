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
/** A user's program, in which each `$` marks a place where the editor is asked. */
const USER_PROGRAM = `import { ZkDataMigration, ZooKeeperMigration } from "./index";
  import { output } from "@pulumi/pulumi";
  declare const target: any, hosts: import("./index").Hosts;
  new ZkDataMigration("a", { target, consumers: { a: { kind: "clickhouse", hosts, $restart: "true" } } });
  new ZooKeeperMigration("b", { target, consumers: { b: { kind: "clickhouse", hosts, $restart: "true" } } });
  new ZkDataMigration("output", { target, consumers: { a: output({ kind: "clickhouse" as const, hosts }) } });
  new ZkDataMigration("c", { target, consumers: { c: { kind: "clickhouse" } } });`;
const userFile = join(__dirname, "../../components/user-program.ts");
const readFile = (name: string) =>
  name === userFile ? USER_PROGRAM.replaceAll("$", " ") : ts.sys.readFile(name);
const editor = ts.createLanguageService({
  ...ts.sys,
  useCaseSensitiveFileNames: () => true,
  readFile,
  getCompilationSettings: () => ({
    target: ts.ScriptTarget.ES2022,
    module: ts.ModuleKind.CommonJS,
    jsx: ts.JsxEmit.ReactJSX,
    strict: true,
    skipLibCheck: true,
    types: ["node"],
  }),
  getScriptFileNames: () => [entry, userFile],
  getScriptVersion: () => "1",
  getScriptSnapshot: (name) => ts.ScriptSnapshot.fromString(readFile(name) ?? ""),
  getDefaultLibFileName: ts.getDefaultLibFilePath,
});
const program = editor.getProgram()!;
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

test.each([USER_PROGRAM.indexOf("$"), USER_PROGRAM.lastIndexOf("$")])(
  "a consumer has the documentation and the keys of its own kind (at %i)",
  (position) => {
    const { documentation } = editor.getQuickInfoAtPosition(userFile, position + 2) ?? {};
    const { fields } = model.getType("ClickHouse");
    expect(ts.displayPartsToString(documentation)).toBe(
      formatFieldDescription(fields.find(({ key }) => key === "restart")!),
    );
    const offered = editor.getCompletionsAtPosition(userFile, position, {})?.entries.map(({ name }) => name);
    expect(offered).toContain("writers");
    expect(offered?.filter((name) => !fields.some(({ key }) => key === name))).toEqual([]);
  },
);

test("a consumer without hosts is told so, and not to add the keys of another kind", () => {
  const errors = editor
    .getSemanticDiagnostics(userFile)
    .map(({ messageText }) => ts.flattenDiagnosticMessageText(messageText, "\n"));
  expect(errors).toEqual([expect.stringContaining("Property 'hosts' is missing")]);
});
