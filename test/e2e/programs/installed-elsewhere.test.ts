/**
 * Tests the packed package in a program from `pulumi new typescript`, and as a transitive dependency under pnpm. No lab
 * is needed, because a resource's validation error in the preview shows that the provider was loaded.
 */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { devDependencies } from "../../../package.json";
import { getCheckoutDir } from "../../lab/layout";
import { runOrThrow } from "../../lab/shell";
import { initProgramStack } from "../harness/program";

const directory = mkdtempSync(join(tmpdir(), "elsewhere-"));
let tarball = "";

beforeAll(async () => {
  const packOutput = await runOrThrow([
    "npm",
    "pack",
    "--silent",
    "--pack-destination",
    directory,
    getCheckoutDir(),
  ]);
  tarball = join(directory, packOutput.trim().split("\n").at(-1) ?? "");
});
afterAll(() => rmSync(directory, { recursive: true, force: true }));

/** The tsconfig.json of `pulumi new typescript`. */
const TSCONFIG = {
  compilerOptions: {
    strict: true,
    outDir: "bin",
    target: "es2020",
    module: "nodenext",
    moduleResolution: "nodenext",
    sourceMap: true,
    experimentalDecorators: true,
    pretty: true,
    noFallthroughCasesInSwitch: true,
    noImplicitReturns: true,
    forceConsistentCasingInFileNames: true,
  },
  files: ["index.ts"],
};

const ENSEMBLE = `new ZooKeeperEnsemble("zk", {
  hosts: {},
  distribution: { path: "release.tar.gz", sha512: "${"0".repeat(128)}" },
});
`;
const VALIDATION_ERROR = /hosts: found an empty map; expected at least one host/;

test("the package loads with npm, CommonJS and the TypeScript settings of Pulumi's template", async () => {
  const program = writeProject("npm", {
    "package.json": {
      dependencies: { "@pulumi/pulumi": devDependencies["@pulumi/pulumi"], "pulumi-zookeeper": tarball },
      devDependencies: { "@types/node": "^18", typescript: devDependencies.typescript },
    },
    "tsconfig.json": TSCONFIG,
    "index.ts": `import { ZooKeeperEnsemble } from "pulumi-zookeeper";\n${ENSEMBLE}`,
    "Pulumi.yaml": {
      name: "elsewhere",
      main: "bin/",
      runtime: { name: "nodejs", options: { typescript: false } },
    },
  });
  await runOrThrow(["npm", "install", "--prefix", program, "--prefer-offline", "--no-audit", "--no-fund"]);
  await runOrThrow([join(program, "node_modules/.bin/tsc"), "-p", program]);
  expect(await previewProgram(program)).toMatch(VALIDATION_ERROR);

  // Other languages use the plugin that ships with the package, which Pulumi finds by name.
  const other = writeProject("npm/other", {
    "package.json": { main: "index.js" },
    "index.js": `const { ComponentResource } = require("@pulumi/pulumi");
      const hosts = { zk1: { connection: { host: "127.0.0.1" } } };
      const source = { hosts, dataDir: "/data", start: "start", stop: "stop" };
      const target = { hosts: {}, distribution: { path: "release.tar.gz", sha512: "${"0".repeat(128)}" } };
      new ComponentResource("zookeeper:index:ZooKeeperMigration", "zk", { source, target }, {}, true);`,
    "Pulumi.yaml": {
      name: "other",
      runtime: { name: "nodejs", options: { typescript: false } },
      plugins: { providers: [{ name: "zookeeper", path: "../node_modules/.bin" }] },
    },
  });
  expect(await previewProgram(other)).toMatch(VALIDATION_ERROR);
});

test("the package loads with pnpm as a transitive dependency of an ES module", async () => {
  const own = writeProject("own", {
    "package.json": {
      name: "own",
      version: "1.0.0",
      dependencies: { "pulumi-zookeeper": tarball },
      peerDependencies: { "@pulumi/pulumi": "^3.0.0" },
    },
    "index.js": `const { ZooKeeperEnsemble } = require("pulumi-zookeeper");\nexports.install = () => ${ENSEMBLE}`,
  });
  const program = writeProject("pnpm", {
    "package.json": {
      type: "module",
      main: "index.js",
      dependencies: { "@pulumi/pulumi": devDependencies["@pulumi/pulumi"], own: await packProject(own) },
    },
    "index.js": `import { install } from "own";\ninstall();\n`,
    "Pulumi.yaml": { name: "elsewhere", runtime: { name: "nodejs", options: { typescript: false } } },
  });
  await runOrThrow([
    "npm",
    "exec",
    "--yes",
    "pnpm@10.34.10",
    "--",
    "install",
    "--dir",
    program,
    "--prefer-offline",
  ]);
  expect(await previewProgram(program)).toMatch(VALIDATION_ERROR);
});

/** Writes a project's files, strings verbatim and other values as JSON, which is also valid for Pulumi.yaml. */
function writeProject(name: string, files: Readonly<Record<string, unknown>>): string {
  for (const [file, content] of Object.entries(files)) {
    const path = join(directory, name, file);
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(path, typeof content === "string" ? content : JSON.stringify(content));
  }
  return join(directory, name);
}

async function packProject(own: string): Promise<string> {
  return join(
    directory,
    (await runOrThrow(["npm", "pack", "--silent", "--pack-destination", directory, own])).trim(),
  );
}

async function previewProgram(program: string): Promise<string> {
  const pulumi = await initProgramStack(program);
  const { stdout, stderr } = await pulumi("preview");
  return stdout + stderr;
}
