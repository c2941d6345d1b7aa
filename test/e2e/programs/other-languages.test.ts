/**
 * A Python program migrates the lab's ensemble and ClickHouse, and rolls back. Programs in Go and YAML use the same
 * plugin, so they only preview. All come from examples/, and are installed as docs/guides/pulumi-programs.md describes.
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
import { expectRefusal } from "../harness/expect";
import { initProgramStack } from "../harness/program";
import { useStage } from "../harness/stage";

const stage = useStage({ scenario: "clickhouse-single" });
beforeAll(async () => (await stage.startLoad()).waitForWrites());
const directory = mkdtempSync(join(tmpdir(), "other-languages-"));
afterAll(() => rmSync(directory, { recursive: true, force: true }));

const SDK = "sdks/zookeeper";

/**
 * For each language, a function that installs a program's dependencies. `host` is the directory of Pulumi's language
 * host.
 * @returns extra directories for PATH
 */
const DEPENDENCY_INSTALLERS: Readonly<Record<string, (program: string, host: string) => Promise<string[]>>> =
  {
    async python(program) {
      await runOrThrow(["python3", "-m", "venv", join(program, "venv")]);
      const requirements = join(program, "requirements.txt");
      await runOrThrow([
        join(program, "venv/bin/pip"),
        "install",
        "--quiet",
        "--no-compile",
        "-r",
        requirements,
        join(program, SDK),
      ]);
      // Puts the virtual environment on PATH, because the Python language host used here is too old for Pulumi's
      // `virtualenv` option.
      return [join(program, "venv/bin")];
    },
    async go(program, host) {
      await runOrThrow(["env", `PATH=${host}:${process.env.PATH}`, "go", "-C", program, "mod", "tidy"]);
      return [];
    },
  };

test("a Go program passes the preview", async () => {
  const pulumi = await installExample("go");
  expectExitCodeZero(await pulumi("preview"));
});

test("a Python program migrates and rolls back without losing an acknowledged write", async () => {
  const pulumi = await installExample("python");
  expectExitCodeZero(await pulumi("up", "--yes", "--skip-preview"));
  const outputs = JSON.parse((await pulumi("stack", "output", "--json")).stdout) as Record<string, unknown>;
  expect(outputs).toMatchObject({ activeSide: "target", connectString: stage.lab.inventory.new });
  await stage.expectNoWritesLost("new");

  expectExitCodeZero(await pulumi("destroy", "--yes", "--skip-preview"));
  await stage.expectNoWritesLost("old");
});

test("in a YAML program, a secret in a command is refused, and one in a password is not", async () => {
  const pulumi = await installExample("yaml");
  const file = join(directory, "yaml/Pulumi.yaml");
  const program = parse(readFileSync(file, "utf8")) as { resources: { zookeeper: { properties: object } } };
  const { source } = buildLabArguments(stage.lab.inventory);
  for (const { connection } of Object.values(source.hosts))
    connection["privateKey"] = { "fn::secret": connection["privateKey"] };
  const preview = (verify: object) => {
    Object.assign(program.resources.zookeeper.properties, { source, verify });
    writeFileSync(file, stringify(program, { aliasDuplicateObjects: false }));
    return pulumi("preview");
  };

  const { code, stdout, stderr } = await preview({ clickhouse: [{ "fn::secret": "true --token hunter2" }] });
  const refusal = expectRefusal({ code, output: stdout + stderr });
  expect(refusal).toContain("[secret-would-be-shown]");
  expect(refusal).not.toContain("hunter2");
  expectExitCodeZero(await preview({}));
});

/**
 * Installs the language's example program, configures it for the lab, and returns a function that runs `pulumi` on it.
 */
async function installExample(language: string): Promise<(...args: string[]) => Promise<Output>> {
  const program = join(directory, language);
  cpSync(join(getCheckoutDir(), "examples", language), program, { recursive: true });
  const host = getLastLine(
    await runOrThrow([process.execPath, join(getCheckoutDir(), "scripts/setup/language-host.mjs"), language]),
  );
  symlinkSync(await installPlugin(), join(program, "node_modules"));
  if (language in DEPENDENCY_INSTALLERS) await generateSdk(program, language);
  const path = [...((await DEPENDENCY_INSTALLERS[language]?.(program, host)) ?? []), host];
  const pulumi = await initProgramStack(program, ...path);
  const { source, target, consumers } = buildLabArguments(stage.lab.inventory, { withLoad: true });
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

/** Imitates `pulumi package add`: passes the package's schema to Pulumi's SDK generator. */
async function generateSdk(program: string, language: string): Promise<void> {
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
  await runOrThrow([
    "npm",
    "install",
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
