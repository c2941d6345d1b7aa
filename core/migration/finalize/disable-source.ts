/** Makes sure that every old server is stopped and disabled. After finalizing, nothing looks at them again. */
import { ifReachable, MigrationError } from "../../engine/errors";
import type { Step } from "../../engine/step";
import { defineStep, runsOnce } from "../../zookeeper/define-step";
import { isKeptDown } from "../../zookeeper/disable";
import { serviceOf, type Service } from "../../zookeeper/service/service";
import { disableAndStop } from "../../zookeeper/service/start";
import { observeStopped } from "../../zookeeper/service/stopped";
import { quorumOf, formatServers, type Server, type Side } from "../../zookeeper/side";

interface Args extends Service {
  readonly servers: readonly Server[];
}

/** @param via the host under which progress and the journal show this step. Old hosts may be gone for good. */
export function disableSourceStep(source: Side, via: Server): Step {
  return disableSource.step({
    host: via.name,
    args: { ...serviceOf(source), servers: source.servers },
    says: `make sure that ${formatServers(source)} are stopped and disabled`,
  });
}

export const disableSource = defineStep<Args>({
  kind: "zk.disableSource",
  id: "disable source",
  observe: runsOnce("stopped and disabled", "not checked yet"),
  async apply({ world, args, say }) {
    const server = { ...args, alone: args.servers.length === 1 };
    const disable = async ({ name }: Server) => {
      const host = world.host(name);
      await disableAndStop(host, server);
      const { done, found } = await observeStopped(world, { host, port: args.clientPort });
      if (done && (await isKeptDown(host, server))) return true;
      const why = done ? "its folders cannot be written" : found;
      throw new MigrationError(
        `${name}: could not be stopped and disabled: ${why}. Fix that, and run pulumi up again.`,
      );
    };
    const disabled = await Promise.all(args.servers.map((one) => ifReachable(disable(one))));
    const gone = args.servers.filter((_, at) => !disabled[at]);
    if (gone.length === 0) return;
    const names = formatServers({ servers: gone });
    if (gone.length < quorumOf(args)) return say(`${names} cannot be reached, but are too few for a quorum`);
    // The fence has disabled them. A host that was retired since must not keep the migration open for ever.
    say(`${names} cannot be reached, and stay as the last move has left them`);
  },
});
