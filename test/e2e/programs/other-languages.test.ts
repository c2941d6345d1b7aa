/**
 * A Python program migrates the lab's ensemble and ClickHouse. A YAML program uses the same plugin, and migrates to an
 * existing target. Both come from examples/, and are installed as docs/guides/pulumi-programs.md describes. The Go
 * example is only compiled.
 */
import {
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { parse, stringify } from "yaml";
import { buildLabArguments } from "../../lab/arguments";
import { getCheckoutDir } from "../../lab/layout";
import { runOrThrow, type Output } from "../../lab/shell";
import { withDownloadServer } from "../direct/download";
import { expectRefusal } from "../harness/expect";
import { installTargetByHand } from "../harness/owners-target";
import { initProgramStack } from "../harness/program";
import { useStage } from "../harness/stage";

const directory = mkdtempSync(join(tmpdir(), "other-languages-"));
afterAll(() => rmSync(directory, { recursive: true, force: true }));

const SDK = "sdks/zookeeper";

describe("with a target that is installed", () => {
  const stage = useStage({ scenario: "clickhouse-single" });

  test("in a YAML program, a secret in a command is refused, and one in a password or a download URL is not", async () => {
    const pulumi = await installExample("yaml", buildLabArguments(stage.lab.inventory, { withLoad: true }));
    const file = join(directory, "yaml/Pulumi.yaml");
    const program = parse(readFileSync(file, "utf8")) as { resources: { zookeeper: { properties: object } } };
    const { source } = buildLabArguments(stage.lab.inventory);
    for (const { connection } of Object.values(source.hosts))
      connection["privateKey"] = { "fn::secret": connection["privateKey"] };
    const preview = (verify: object, ...flags: string[]) => {
      Object.assign(program.resources.zookeeper.properties, { source, verify });
      writeFileSync(file, stringify(program, { aliasDuplicateObjects: false }));
      return pulumi("preview", ...flags);
    };

    const { code, stdout, stderr } = await preview({
      clickhouse: [{ "fn::secret": "true --token hunter2" }],
    });
    const refusal = expectRefusal({ code, output: stdout + stderr });
    expect(refusal).toContain("[secret-would-be-shown]");
    expect(refusal).not.toContain("hunter2");

    const { path, sha512, version } = stage.lab.inventory.distribution;
    await withDownloadServer(path, async (plainUrl) => {
      const withLogin = plainUrl.replace("://", "://deploy:hunter2@");
      for (const url of [plainUrl, withLogin, { "fn::secret": withLogin }]) {
        const { target } = buildLabArguments(stage.lab.inventory);
        Object.assign(program.resources.zookeeper.properties, {
          target: { ...target, version, distribution: { url, sha512 } },
        });
        const result = await preview({}, "--diff");
        expectExitCodeZero(result);
        expect(result.stdout + result.stderr).not.toContain("hunter2");
      }
    });
  });

  test("a Python program migrates without losing an acknowledged write", async () => {
    const pulumi = await installExample("python", buildLabArguments(stage.lab.inventory, { withLoad: true }));
    await (await stage.startLoad()).waitForWrites();
    expectExitCodeZero(await pulumi("up", "--yes", "--skip-preview"));
    const outputs = JSON.parse((await pulumi("stack", "output", "--json")).stdout) as Record<string, unknown>;
    expect(outputs).toMatchObject({ activeSide: "target", connectString: stage.lab.inventory.new });
    await stage.expectNoWritesLost("new");
  });
});

describe("with a target that runs already", () => {
  const stage = useStage({ scenario: "zookeeper", systemd: true });
  beforeAll(() => installTargetByHand(stage));

  test("a YAML program that names only its hosts migrates there, and installs nothing", async () => {
    const args = buildLabArguments(stage.lab.inventory);
    const pulumi = await installExample("yaml", { ...args, target: { hosts: args.target.hosts } });
    await stage.startLoad({ inserts: 0 });
    const result = await pulumi("up", "--yes", "--skip-preview");
    expectExitCodeZero(result);
    expect(result.stdout).not.toContain("ZooKeeperEnsemble");
    const outputs = JSON.parse((await pulumi("stack", "output", "--json")).stdout) as Record<string, unknown>;
    expect(outputs).toMatchObject({ activeSide: "target", connectString: stage.lab.inventory.new });
    await stage.expectNoWritesLost("new");
  });
});

test("the Python SDK passes a list of names as hosts", async () => {
  const script = [
    "import asyncio, json, pulumi_zookeeper",
    "from pulumi.runtime.rpc import serialize_property",
    "args = pulumi_zookeeper.ExistingEnsembleArgs(hosts=['zk1', 'zk2'])",
    "print(json.dumps(asyncio.run(serialize_property(args, [], None))))",
  ].join("\n");
  const printed = await runOrThrow([join(directory, "python/venv/bin/python"), "-c", script]);
  expect(JSON.parse(printed)).toEqual({ hosts: ["zk1", "zk2"] });
});

test("the Go example compiles", async () => {
  const program = join(directory, "go");
  cpSync(join(getCheckoutDir(), "examples/go"), program, { recursive: true });
  symlinkSync(await installPlugin(), join(program, "node_modules"));
  await generateSdk("go", program);
  await runOrThrow(["go", "-C", program, "mod", "tidy"]);
  // The program is never run, so optimizing Pulumi's SDK and its dependencies would only take time.
  await runOrThrow(["go", "-C", program, "build", "-gcflags=all=-N -l -dwarf=false", "-ldflags=-s", "."]);
  expect(existsSync(join(program, "move-zookeeper"))).toBe(true);
});

/**
 * Installs the language's example program, configures it for the lab, and returns a function that runs `pulumi` on it.
 */
async function installExample(
  language: "python" | "yaml",
  { source, target, consumers }: Record<"source" | "target" | "consumers", object>,
): Promise<(...args: string[]) => Promise<Output>> {
  const program = join(directory, language);
  rmSync(program, { recursive: true, force: true });
  cpSync(join(getCheckoutDir(), "examples", language), program, { recursive: true });
  const host = getLastLine(
    await runOrThrow([process.execPath, join(getCheckoutDir(), "scripts/setup/language-host.mjs"), language]),
  );
  symlinkSync(await installPlugin(), join(program, "node_modules"));
  const path = language === "python" ? [await installPythonDependencies(program), host] : [host];
  const pulumi = await initProgramStack(program, ...path);
  const stackFile = join(program, "Pulumi.test.yaml");
  const config = { "move-zookeeper:source": source, "move-zookeeper:target": target };
  writeFileSync(
    stackFile,
    stringify({
      ...(parse(readFileSync(stackFile, "utf8")) as object),
      config: { ...config, "move-zookeeper:consumers": consumers },
    }),
  );
  return pulumi;
}

/**
 * @returns the virtual environment's directory for PATH, because the Python language host used here is too old for
 *   Pulumi's `virtualenv` option
 */
async function installPythonDependencies(program: string): Promise<string> {
  await generateSdk("python", program);
  await runOrThrow(["python3", "-m", "venv", join(program, "venv")]);
  const bin = join(program, "venv/bin");
  const packages = ["-r", join(program, "requirements.txt"), join(program, SDK)];
  await runOrThrow([join(bin, "pip"), "install", "--quiet", "--no-compile", ...packages]);
  return bin;
}

/** Imitates `pulumi package add`: passes the package's schema to Pulumi's SDK generator. */
async function generateSdk(language: "python" | "go", program: string): Promise<void> {
  const generator = getLastLine(
    await runOrThrow([process.execPath, join(getCheckoutDir(), "scripts/setup/sdk-generator.mjs")]),
  );
  const schema = join(program, "node_modules/pulumi-zookeeper/cli/plugin/schema.json");
  await runOrThrow([generator, language, schema, join(program, SDK)]);
}

/**
 * Installs the packed package once for all programs.
 * @returns the path of node_modules
 */
async function installPlugin(): Promise<string> {
  const shared = join(directory, "plugin");
  const modules = join(shared, "node_modules");
  if (existsSync(modules)) return modules;
  mkdirSync(shared);
  const packed = await runOrThrow([
    "npm",
    "pack",
    "--silent",
    "--pack-destination",
    shared,
    getCheckoutDir(),
  ]);
  const tarball = join(shared, getLastLine(packed));
  // Install scripts would compile ssh2's optional addons, which is slow. documented-commands.test.ts runs them.
  await runOrThrow([
    "npm",
    "install",
    "--ignore-scripts",
    "--prefix",
    shared,
    "--prefer-offline",
    "--no-audit",
    "--no-fund",
    tarball,
  ]);
  return modules;
}

function getLastLine(text: string): string {
  return text.trim().split("\n").at(-1) ?? "";
}

function expectExitCodeZero({ code, stdout, stderr }: Output): void {
  console.log(stdout + stderr);
  expect(code).toBe(0);
}
