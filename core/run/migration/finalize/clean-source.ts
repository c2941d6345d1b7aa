/** Removes the old ensemble's data from one of its hosts, if the user asked for it. Nobody goes back to it any more. */
import { UserError } from "../../../engine/errors";
import type { Step } from "../../../engine/step";
import { defineStep } from "../../../step-kind";
import { observeStopped, PATIENCE_MS } from "../../../zookeeper/service/stopped";
import type { Side } from "../../../zookeeper/side";

type Args = Pick<Side, "dataDir" | "dataLogDir" | "clientPort">;

export function cleanSourceStep({ dataDir, dataLogDir, clientPort }: Side, host: string): Step {
  return cleanSource.step({
    id: `clean ${host}`,
    host,
    args: { dataDir, dataLogDir, clientPort },
    says: "remove the old ensemble's data",
    pointOfNoReturn: true,
  });
}

export const cleanSource = defineStep<Args>({
  kind: "zk.cleanSource",
  async look({ host, args }) {
    const { stdout } = await host.script(LEFT, [args.dataDir, args.dataLogDir]);
    return { done: stdout.trim() === "", found: stdout.trim() || "no data" };
  },
  async apply({ world, host, args }) {
    const { done, found } = await observeStopped(world, { host, port: args.clientPort }, PATIENCE_MS.preview);
    if (!done) throw new UserError(`${host.name}: a server still runs (${found}). Stop it first.`);
    await host.script(CLEAN, [args.dataDir, args.dataLogDir]);
  },
});

const LEFT = 'find "$1" "$2" -maxdepth 1 -name "version-2*" 2>/dev/null; true';

const CLEAN = `
find "$1" "$2" -maxdepth 1 -name 'version-2*' -exec rm -rf {} +`;
