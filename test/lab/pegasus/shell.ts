/**
 * Stand-in for Pegasus's shell: `echo "nodes -d" | tsx test/lab/pegasus/shell.ts --cluster a:34601,b:34601`. If the first
 * argument is `shell`, as in `run.sh shell …`, it is skipped. See README.md.
 */
import { existsSync } from "node:fs";
import { Config, parseRelease } from "./server/config";
import { MetaPicker } from "./shell/meta-picker";
import { runShell } from "./shell/shell";

const words = process.argv.slice(2);
const readOptionValue = (...names: readonly string[]) => {
  const index = words.findIndex((word) => names.includes(word));
  return index < 0 ? undefined : words[index + 1];
};

/** The real run.sh looks for the shell's configuration at the same path. */
const CONFIG = "src/shell/config.ini";

const release = readOptionValue("--release") ?? process.env["PEGASUS_STAND_IN_RELEASE"];
void runShell(
  {
    clusterName: readOptionValue("-n", "--cluster_name") ?? "onebox",
    metas: (readOptionValue("--cluster") ?? "127.0.0.1:34601,127.0.0.1:34602").split(","),
    release: parseRelease(release),
    picks: new MetaPicker(existsSync(CONFIG) ? Config.load(CONFIG) : undefined),
  },
  process.stdin,
);
