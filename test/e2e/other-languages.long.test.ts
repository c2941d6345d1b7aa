/**
 * Programs in Python, Go and YAML migrate the lab's ensemble and ClickHouse, and roll back. They come from examples/
 * and are installed as docs/other-languages.md describes. Like all languages but TypeScript, they use the plugin.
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
import { labArguments } from "../lab/arguments";
import { checkout } from "../lab/layout";
import { must, type Output } from "../lab/shell";
import { programIn } from "./harness/program";
import { useStage } from "./harness/stage";

const stage = useStage({ scenario: "clickhouse-single" });
beforeAll(async () => (await stage.startLoad()).untilWriting());
const folder = mkdtempSync(join(tmpdir(), "other-languages-"));
afterAll(() => rmSync(folder, { recursive: true, force: true }));

const SDK = "sdks/zookeeper";

/**
 * Installs a program's dependencies. `host` is the language host's directory.
 * @returns extra directories for PATH
 */
const INSTALL: Readonly<Record<string, (program: string, host: string) => Promise<string[]>>> = {
  async python(program) {
    await must(["python3", "-m", "venv", join(program, "venv")]);
    const requirements = join(program, "requirements.txt");
    await must([
      join(program, "venv/bin/pip"),
      "install",
      "--quiet",
      "--no-compile",
      "-r",
      requirements,
      join(program, SDK),
    ]);
    // The language host that the set-up builds is too old for the `virtualenv` option of the current Pulumi CLI.
    return [join(program, "venv/bin")];
  },
  async go(program, host) {
    await must(["env", `PATH=${host}:${process.env.PATH}`, "go", "-C", program, "mod", "tidy"]);
    return [];
  },
};

/** Go takes minutes to compile. `OTHER_LANGUAGES=python,yaml npm run test:journeys -- other-languages` leaves it out. */
const languages = process.env.OTHER_LANGUAGES?.split(",") ?? ["python", "yaml", "go"];

// Each language after the first finds the data that `destroy` has left on the new host.
test.each(languages)(
  "a %s program migrates and rolls back without losing an acknowledged write",
  async (language) => {
    const pulumi = await install(language);

    expectDone(await pulumi("up", "--yes", "--skip-preview"));
    const outputs = JSON.parse((await pulumi("stack", "output", "--json")).stdout) as Record<string, unknown>;
    expect(outputs).toMatchObject({ activeSide: "target", connectString: stage.lab.inventory.new });
    await stage.expectComplete("new");

    expectDone(await pulumi("destroy", "--yes", "--skip-preview"));
    await stage.expectComplete("old");
  },
);

/** @returns a function that runs `pulumi` on the example, configured for the lab */
async function install(language: string): Promise<(...args: string[]) => Promise<Output>> {
  const program = join(folder, language);
  cpSync(join(checkout(), "examples", language), program, { recursive: true });
  const host = lastLine(
    await must([process.execPath, join(checkout(), "scripts/setup/language-host.mjs"), language]),
  );
  symlinkSync(await plugin(), join(program, "node_modules"));
  if (language in INSTALL) await generateSdk(program, language);
  const path = [...((await INSTALL[language]?.(program, host)) ?? []), host];
  const pulumi = await programIn(program, ...path);
  const { source, target, consumers } = labArguments(stage.lab.inventory, { withLoad: true });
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

/** Imitates `pulumi package add`: fetches the plugin's schema and passes it to Pulumi's SDK generator. */
async function generateSdk(program: string, language: string): Promise<void> {
  const generator = lastLine(
    await must([process.execPath, join(checkout(), "scripts/setup/sdk-generator.mjs")]),
  );
  const schema = join(folder, "schema.json");
  const environment = Object.entries(stage.pulumi.env).map(([name, value]) => `${name}=${value}`);
  const binary = join(program, "node_modules/.bin/pulumi-resource-zookeeper");
  writeFileSync(
    schema,
    await must(["env", "-C", folder, ...environment, "pulumi", "package", "get-schema", binary]),
  );
  await must([generator, language, schema, join(program, SDK)]);
}

/**
 * Installs the packed package once for all programs.
 * @returns the path of node_modules
 */
async function plugin(): Promise<string> {
  const shared = join(folder, "plugin");
  const modules = join(shared, "node_modules");
  if (existsSync(modules)) return modules;
  mkdirSync(shared);
  const packed = await must(["npm", "pack", "--silent", "--pack-destination", shared, checkout()]);
  const tarball = join(shared, lastLine(packed));
  await must(["npm", "install", "--prefix", shared, "--prefer-offline", "--no-audit", "--no-fund", tarball]);
  return modules;
}

function lastLine(text: string): string {
  return text.trim().split("\n").at(-1) ?? "";
}

function expectDone({ code, stdout, stderr }: Output): void {
  console.log(stdout + stderr);
  expect(code).toBe(0);
}
