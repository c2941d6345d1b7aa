/** The `@example` of each public resource, the README's program and the TypeScript examples compile against the package's types. */
import { existsSync, globSync, readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import sdkManifest from "@pulumi/pulumi/package.json";
import { satisfies } from "semver";
import ts from "typescript";
import nativeManifest from "typescript-native/package.json";
import * as api from "../../components";
import { RESOURCES } from "../../scripts/reference/resources";
import { getCheckoutDir } from "../lab/layout";
import { runAndCapture } from "../lab/shell";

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
const exampleFiles = readdirSync(join(getCheckoutDir(), "examples"))
  .map((name) => join(getCheckoutDir(), "examples", name, "index.ts"))
  .filter((file) => existsSync(file));
const program = ts.createProgram(exampleFiles, options);

test("the TypeScript examples compile", () => {
  expect(exampleFiles).not.toEqual([]);
  expect(exampleFiles.flatMap((file) => listCompileErrors(program, file))).toEqual([]);
});

test("Pulumi cannot use TypeScript 7: once it can, upgrade typescript here, in the examples and in dependabot.yml", async () => {
  const tsNode = join(getCheckoutDir(), "node_modules/@pulumi/pulumi/vendor/ts-node@7.0.1");
  const register = (compiler: string) => {
    const settings = JSON.stringify({ compiler: require.resolve(compiler), skipProject: true });
    return runAndCapture([
      process.execPath,
      "--eval",
      `require(process.argv[1]).register(${settings})`,
      tsNode,
    ]);
  };
  expect(await register("typescript")).toMatchObject({ code: 0 });
  // TypeScript 7 has no `ts.sys`.
  expect((await register("typescript-native")).stderr).toContain("Cannot read properties of undefined");
  expect(satisfies(nativeManifest.version, sdkManifest.peerDependencies.typescript)).toBe(false);
});

const readDocument = (path: string) => readFileSync(join(getCheckoutDir(), path), "utf8");
const documents = globSync(["docs/**/*.md", "README.md"], { cwd: getCheckoutDir() }).map(readDocument);
const listMatches = (pattern: RegExp) =>
  documents.flatMap((text) => [...text.matchAll(pattern)].map(([, match = ""]) => match));

test("the programs in the documents compile", () => {
  const programs = listMatches(/^```ts\n(.*?)^```/gms);
  expect(programs.join()).toContain("new ConsumerRepoint(");
  expect(programs.flatMap(compileText)).toEqual([]);
});

test("the outputs and the resource options that the documents name compile", () => {
  const types = [
    ...RESOURCES.flatMap(({ name, outputs }) => Object.keys(outputs).map((key) => `api.${name}["${key}"]`)),
    ...listMatches(/resource option `(\w+)`/g).map((key) => `Options["${key}"]`),
  ];
  const text = `import type * as api from "pulumi-zookeeper";
    type Options = NonNullable<ConstructorParameters<typeof api.ZooKeeperEnsemble>[2]>;
    export type Names = [${types.join(", ")}];`;
  expect(compileText(text)).toEqual([]);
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
  expect(compileText(text)).toEqual([]);
});

describe("the ensemble of a ZooKeeperMigration", () => {
  const managedTarget = '{ hosts: ["zk1"], distribution: { path: "zk.tar.gz", sha512: "" } }';
  const compileWithTarget = (target: string) =>
    compileText(`import { ZooKeeperMigration, type ZooKeeperMigrationArgs } from "pulumi-zookeeper";
      const migration = new ZooKeeperMigration("zk", { target: ${target} });
      export const general: ZooKeeperMigration = migration;
      export const { connectString } = migration.ensemble;`);

  test("is present if the target has a distribution", () => {
    expect(compileWithTarget(managedTarget)).toEqual([]);
  });

  test.each(['{ hosts: ["zk1"] }', '{} as ZooKeeperMigrationArgs["target"]'])(
    "may be absent for the target %s",
    (target) => {
      expect(compileWithTarget(target)).toEqual([expect.stringContaining("ZooKeeperEnsemble | undefined")]);
    },
  );

  test("is inferred without accepting a misspelt key", () => {
    const misspelt = managedTarget.replace("hosts:", 'dataDri: "/data", hosts:');
    expect(compileWithTarget(misspelt)).toEqual([
      expect.stringContaining("Did you mean to write 'dataDir'?"),
    ]);
  });
});

function compileText(text: string): string[] {
  const file = join(getCheckoutDir(), "examples/of-the-resources.ts");
  const host = ts.createCompilerHost(options);
  host.getSourceFile = (name, version) =>
    name === file ? ts.createSourceFile(name, text, version) : program.getSourceFile(name);
  return listCompileErrors(ts.createProgram([file], options, host), file);
}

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
