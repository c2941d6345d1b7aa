/**
 * Stand-in for Pegasus's shell: `echo "nodes -d" | tsx test/lab/pegasus/shell.ts --cluster a:34601,b:34601`. If the first
 * argument is `shell`, as in `run.sh shell …`, it is skipped. See README.md.
 */
import { existsSync } from "node:fs";
import { Config, readRelease } from "./server/config";
import { Picks } from "./shell/picks";
import { runShell } from "./shell/shell";

const words = process.argv.slice(2);
const value = (...names: readonly string[]) => {
  const at = words.findIndex((word) => names.includes(word));
  return at < 0 ? undefined : words[at + 1];
};

/** The real shell looks for its configuration at the same path. */
const CONFIG = "config.ini";

const release = value("--release") ?? process.env["PEGASUS_STAND_IN_RELEASE"];
void runShell(
  {
    clusterName: value("-n", "--cluster_name") ?? "onebox",
    metas: (value("--cluster") ?? "127.0.0.1:34601,127.0.0.1:34602").split(","),
    release: readRelease(release),
    picks: new Picks(existsSync(CONFIG) ? Config.load(CONFIG) : undefined),
  },
  process.stdin,
);
