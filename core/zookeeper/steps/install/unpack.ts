/**
 * Unpacks a release into a hidden directory and renames it when it is complete, so that an interrupted run leaves
 * nothing that looks installed.
 */
import type { Step } from "../../../engine/step";
import { defineScript } from "../../../host/script";
import { getReleaseDirectory, type EnsembleArgs } from "../../config/args";
import { defineInstallStep } from "./define";
import { getArchivePath, isUnpacked } from "./release";

export const unpackScript = defineScript<{
  archive: string;
  sha512: string;
  home: string;
  version: string;
  user: string;
  run: string;
}>(__dirname, "scripts/unpack.sh");

export function unpackStep(installed: EnsembleArgs, name: string): Step {
  return unpack.step({ installed }, { id: `unpack ${name}`, host: name, params: {} });
}

export const unpack = defineInstallStep({
  kind: "zk.unpack",
  role: "prepare",
  describe: ({ installed }) => ({
    action: `unpack into ${getReleaseDirectory(installed)}, run as ${installed.runAs}`,
  }),
  async observe({ host, installed }) {
    const home = getReleaseDirectory(installed);
    const done = await isUnpacked(host, home);
    return { done, found: done ? `${home} is there` : `no ${home}` };
  },
  async apply({ host, installed, run }) {
    const { version, runAs } = installed;
    const params = {
      archive: getArchivePath(installed),
      sha512: installed.distribution.sha512.toLowerCase(),
      home: getReleaseDirectory(installed),
      version,
      user: runAs,
      run,
    };
    await host.exec(unpackScript, params, { timeoutMs: 120_000 });
  },
});
