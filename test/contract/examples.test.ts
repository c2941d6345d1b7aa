/** The `@example` of each public resource, and examples/typescript, compile against the package's types. */
import { join } from "node:path";
import ts from "typescript";
import * as api from "../../components";
import { getCheckoutDir } from "../lab/layout";

const entry = join(getCheckoutDir(), "components/index.ts");
const options: ts.CompilerOptions = {
  target: ts.ScriptTarget.ES2022,
  module: ts.ModuleKind.CommonJS,
  jsx: ts.JsxEmit.ReactJSX,
  strict: true,
  skipLibCheck: true,
  types: ["node"],
  paths: { "pulumi-zookeeper": [entry] },
};
const exampleFile = join(getCheckoutDir(), "examples/typescript/index.ts");
const program = ts.createProgram([exampleFile], options);

test("examples/typescript compiles", () => {
  expect(listCompileErrors(program, exampleFile)).toEqual([]);
});

test("the resources' examples compile as one program", () => {
  // The order matters, because an example may use the constants of the examples before it.
  const resources = [
    "ZooKeeperMigration",
    "ZooKeeperEnsemble",
    "ZkDataMigration",
    "ConsumerRepoint",
    "ZooKeeperMonitoring",
  ];
  expect(resources.toSorted()).toEqual(Object.keys(api).sort());
  const examples = resources.map((name) => {
    const example = readExample(name);
    expect(example).toContain(`new ${name}(`);
    return example;
  });
  const text = [`import { ${resources.join(", ")} } from "pulumi-zookeeper";`, ...examples].join("\n");

  const file = join(getCheckoutDir(), "examples/of-the-resources.ts");
  const host = ts.createCompilerHost(options);
  host.getSourceFile = (name, version) =>
    name === file ? ts.createSourceFile(name, text, version) : program.getSourceFile(name);
  expect(listCompileErrors(ts.createProgram([file], options, host), file)).toEqual([]);
});

function readExample(name: string): string {
  const checker = program.getTypeChecker();
  const module = checker.getSymbolAtLocation(program.getSourceFile(entry)!)!;
  const resource = checker.getAliasedSymbol(checker.tryGetMemberInModuleExports(name, module)!);
  const tag = resource.getJsDocTags(checker).find((docTag) => docTag.name === "example");
  return ts.displayPartsToString(tag?.text);
}

function listCompileErrors(compiled: ts.Program, name: string): string[] {
  const file = compiled.getSourceFile(name)!;
  return [...compiled.getSyntacticDiagnostics(file), ...compiled.getSemanticDiagnostics(file)].map(
    ({ messageText }) => ts.flattenDiagnosticMessageText(messageText, "\n"),
  );
}
