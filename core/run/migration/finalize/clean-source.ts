/** Removes the old ensemble's data from one of its hosts, if the user asked for it. Nobody goes back to it any more. */
import { UserError } from "../../../engine/errors";
import type { Step } from "../../../engine/step";
import { defineStep } from "../../../step-kind";
import { isListening } from "../../../transports/sockets";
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
  async apply({ host, args }) {
    if (await isListening({ host, port: args.clientPort })) {
      throw new UserError(`${host.name}: a server still listens on ${args.clientPort}. Stop it first.`);
    }
    await host.script(CLEAN, [args.dataDir, args.dataLogDir]);
  },
});

const LEFT = 'find "$1" "$2" -maxdepth 1 -name "version-2*" 2>/dev/null; true';

const CLEAN = `
find "$1" "$2" -maxdepth 1 -name 'version-2*' -exec rm -rf {} +`;
