/**
 * The package installs from a git URL and from a tarball, into an empty project on a machine without a compiler. npm is real,
 * and uses this machine's registry. On the lab, documented-commands.test.ts migrates with the first kind of installation, and
 * emergency-commands.test.ts with the second.
 */
import { execFile } from "node:child_process";
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { allowScripts, version } from "../../package.json";
import { packages } from "../../package-lock.json";
import { readNpmEnvironment } from "../e2e/harness/operator-shell";
import { runOrThrow } from "../lab/shell";
import { createRepository } from "../repository";

const INSTALL_TIMEOUT_MS = 15 * 60_000;
/** The whole PATH. Git's own scripts need the last three. */
const PROGRAMS = ["node", "npm", "git", "sh", "cp", "basename", "sed", "uname"];
/** The package's own build, and the dependencies that users get. The addons of ssh2 are optional, so their builds may fail. */
const EXPECTED_SCRIPTS = ["pulumi-zookeeper", "cpu-features", "protobufjs", "ssh2"];

const root = mkdtempSync(join(tmpdir(), "installation-"));
const repository = join(root, "repository.git");
let gitUrl: string;
let env: NodeJS.ProcessEnv;

beforeAll(async () => {
  const bin = join(root, "bin");
  mkdirSync(bin);
  for (const program of PROGRAMS) {
    const path = await runOrThrow(["sh", "-c", 'command -v "$0"', program]);
    symlinkSync(path.trim(), join(bin, program));
  }
  const { HOME, XDG_CACHE_HOME } = process.env;
  env = { ...(await readNpmEnvironment()), HOME, XDG_CACHE_HOME, PATH: bin };
  gitUrl = await createRepository(repository);
}, INSTALL_TIMEOUT_MS);
afterAll(() => rmSync(root, { recursive: true, force: true }), INSTALL_TIMEOUT_MS);

test("package.json denies every install script, which npm would otherwise run before it builds a git dependency", () => {
  const withScripts = Object.entries(packages)
    .filter(([, entry]) => "hasInstallScript" in entry)
    .map(([path]) => path.replace(/.*node_modules\//, ""));
  expect(withScripts).toContain("zookeeper");
  expect(allowScripts).toEqual(Object.fromEntries(withScripts.map((name) => [name, false])));
});

test(
  "from a git URL, the library loads and the command runs",
  async () => {
    const project = createProject("from-git");
    writeFileSync(join(project, ".npmrc"), "allow-git=root\n");
    const logs = await install(project, gitUrl);

    // The logs include those of the `npm install` that npm runs in its clone.
    expect(logs).toMatch(/argv "install" "--force"/);
    const ranScripts = [...logs.matchAll(/ info run (\S+)@/g)].map(([, name = ""]) => name);
    expect(ranScripts.filter((name) => !EXPECTED_SCRIPTS.includes(name))).toEqual([]);
    await expectPackageWorks(project);
  },
  INSTALL_TIMEOUT_MS,
);

test(
  "from the tarball of a fresh clone, the library loads and the command runs",
  async () => {
    const project = createProject("from-tarball");
    await run(root, "git", "clone", "--quiet", repository, "clone");
    await run(join(root, "clone"), "npm", "pack", "--pack-destination", project);
    rmSync(join(root, "clone"), { recursive: true });

    await install(project, `./pulumi-zookeeper-${version}.tgz`);
    await expectPackageWorks(project);
  },
  INSTALL_TIMEOUT_MS,
);

function createProject(name: string): string {
  const project = join(root, name);
  mkdirSync(project);
  writeFileSync(join(project, "package.json"), "{}\n");
  return project;
}

/** @returns the logs of npm, and of each npm that it has started */
async function install(project: string, source: string): Promise<string> {
  const directory = join(project, "logs");
  await run(project, "npm", "install", `--logs-dir=${directory}`, source);
  return readdirSync(directory)
    .map((name) => readFileSync(join(directory, name), "utf8"))
    .join("");
}

async function expectPackageWorks(project: string): Promise<void> {
  const loaded = await run(project, "node", "--print", 'require("pulumi-zookeeper").ZkDataMigration.name');
  expect(loaded).toBe("ZkDataMigration");
  expect(await run(project, "node_modules/.bin/pulumi-zookeeper", "--version")).toBe(version);
  expect(existsSync(join(project, "node_modules/pulumi-zookeeper/dist/components/index.d.ts"))).toBe(true);
  expect(existsSync(join(project, "node_modules/zookeeper"))).toBe(false);
}

async function run(cwd: string, program: string, ...args: string[]): Promise<string> {
  const { stdout } = await promisify(execFile)(program, args, { cwd, env });
  return stdout.trim();
}
