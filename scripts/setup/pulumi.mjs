/**
 * Finds or builds the Pulumi CLI with its language host for Node. It takes the one on PATH, else the
 * vendor's through the npm launcher, else it builds one from Go modules and caches it. language-host.mjs adds
 * other languages.
 *
 * The order is from least to most work. We first check with a short deadline whether the vendor's site answers, because
 * the launcher itself has no deadline. The dynamic-provider plugin must be next to the CLI, because the engine looks
 * for plugins on PATH.
 */
import { execFile } from "node:child_process";
import {
  chmodSync,
  copyFileSync,
  existsSync,
  mkdirSync,
  readFileSync,
  renameSync,
  writeFileSync,
} from "node:fs";
import { createRequire } from "node:module";
import { dirname, join } from "node:path";
import { promisify } from "node:util";
import { findGo, goBuild, librariesOfCli } from "./go.mjs";
import * as paths from "./paths.mjs";
import { makeFolder, run, SetupStop } from "./steps.mjs";

const VENDOR_SITE = "https://get.pulumi.com/";
const VENDOR_DEADLINE_MS = 4_000;
const DOWNLOAD_DEADLINE_MS = 300_000;

export async function pulumi() {
  if (paths.pulumiBinDir()) {
    const { version, origin } = JSON.parse(readFileSync(paths.pulumiChoiceFile(), "utf8"));
    return `reused: Pulumi ${version}, ${origin}`;
  }
  const found = (await fromPath()) ?? (await fromCache()) ?? (await fromVendor()) ?? (await fromGoModules());
  mkdirSync(paths.cacheDir(), { recursive: true });
  const temporary = `${paths.pulumiChoiceFile()}.${process.pid}`;
  writeFileSync(temporary, `${JSON.stringify(found, null, 2)}\n`);
  renameSync(temporary, paths.pulumiChoiceFile());
  return `Pulumi ${found.version}, ${found.origin}: ${found.bin}`;
}

async function fromPath() {
  const cli = paths.onPath("pulumi");
  const bin = cli && dirname(cli);
  if (!bin || !paths.PULUMI_PROGRAMS.every((name) => paths.isExecutable(join(bin, name)))) return undefined;
  const version = await versionOf(cli);
  return version && { bin, origin: "found on PATH", version };
}

async function fromCache() {
  const bin = join(paths.builtPulumiDir(), "bin");
  const version = existsSync(bin) ? await versionOf(join(bin, "pulumi")) : undefined;
  return version && { bin, origin: "built from Go modules earlier", version };
}

/** The launcher of the `pulumi` npm package downloads the vendor's build at its first use. */
async function fromVendor() {
  const require = createRequire(join(paths.CHECKOUT, "package.json"));
  const launcher = require.resolve("pulumi/package.json");
  const { version } = require(launcher);
  const { cacheDir } = require(join(dirname(launcher), "lib/cache.js"));
  const bin = join(cacheDir(version), "bin");
  if (!paths.isExecutable(join(bin, "pulumi"))) {
    const answers = await fetch(VENDOR_SITE, {
      method: "HEAD",
      signal: AbortSignal.timeout(VENDOR_DEADLINE_MS),
    }).then(
      () => true,
      () => false,
    );
    if (!answers) return undefined;
    try {
      await run(process.execPath, [join(dirname(launcher), "run.js"), "version"], {
        title: "pulumi download",
        timeoutMs: DOWNLOAD_DEADLINE_MS,
      });
    } catch {
      return undefined; // The build from Go modules does not need the vendor.
    }
  }
  const found = await versionOf(join(bin, "pulumi"));
  return found && { bin, origin: "the vendor's build, by the npm launcher", version: found };
}

async function fromGoModules() {
  const go = findGo();
  if (!go) {
    throw new SetupStop(
      `No pulumi on PATH, ${VENDOR_SITE} does not answer, and there is no Go to build it with. ` +
        "Provide one of the three. The easiest is a Pulumi CLI on PATH.",
    );
  }
  console.log(
    "  pulumi         building the CLI from Go modules: 3 to 6 minutes on two cores, once on this machine",
  );
  await makeFolder(paths.builtPulumiDir(), async (folder) => {
    const bin = join(folder, "bin");
    await goBuild(go, folder, {
      name: "pulumi",
      version: paths.PULUMI_VERSION,
      packages: { "github.com/pulumi/pulumi/pkg/v3/cmd/pulumi": paths.PULUMI_VERSION },
      // Not compiled here. It only chooses the versions of libraries, so that the YAML host can use them again.
      libraries: [`github.com/pulumi/pulumi-yaml v${paths.YAML_HOST_VERSION}`],
    });
    const version = paths.LANGUAGE_HOST_VERSION;
    await goBuild(go, folder, {
      name: "pulumi-language-nodejs",
      version,
      packages: { "github.com/pulumi/pulumi/sdk/v3/nodejs/cmd/pulumi-language-nodejs": version },
      libraries: librariesOfCli(folder, { withPulumi: false }),
    });
    const plugin = "pulumi-resource-pulumi-nodejs";
    copyFileSync(dynamicProviderPlugin(plugin), join(bin, plugin));
    chmodSync(join(bin, plugin), 0o755);
  });
  const bin = join(paths.builtPulumiDir(), "bin");
  const version = await versionOf(join(bin, "pulumi"));
  if (!version) throw new SetupStop(`The Pulumi CLI in ${bin} was built but does not start.`);
  return { bin, origin: "built from Go modules", version };
}

function dynamicProviderPlugin(plugin) {
  const sdk = join(paths.CHECKOUT, "node_modules/@pulumi/pulumi");
  const place = [join(sdk, "dist", plugin), join(sdk, plugin)].find(existsSync);
  if (!place) throw new SetupStop(`@pulumi/pulumi holds no ${plugin}. Run: npm ci`);
  return place;
}

async function versionOf(cli) {
  try {
    const env = { ...process.env, PULUMI_SKIP_UPDATE_CHECK: "true" };
    const { stdout } = await promisify(execFile)(cli, ["version"], { timeout: 15_000, env });
    return stdout.trim().replace(/^v/, "");
  } catch {
    return undefined;
  }
}
