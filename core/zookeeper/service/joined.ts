/** Waits until servers that were started form one ensemble: one leader, and every other server synced. */
import { MigrationError } from "../../engine/errors";
import type { Observation, Step } from "../../engine/step";
import { waitFor } from "../../engine/wait";
import { defineStep } from "../define-step";
import type { World } from "../../transports/contract";
import type { Mode } from "../client/fourlw";
import { askMntr, askPatiently } from "../ask";
import { endpointsOf, type Ensemble, type Server } from "../side";

interface Args extends Ensemble {
  readonly timeoutMs: number;
}

/** @param via the host under which progress and the journal show this step */
export function joinedStep({ servers, clientPort }: Ensemble, via: Server, timeoutMs: number): Step {
  return joined.step({
    id: `joined ${servers.map((server) => server.name).join(" ")}`,
    host: via.name,
    args: { clientPort, servers, timeoutMs },
    says: `wait for one leader and ${servers.length - 1} synced followers`,
  });
}

export const joined = defineStep<Args>({
  kind: "zk.joined",
  observe: ({ world, args }) => haveJoined(world, args),
  async apply({ world, args }) {
    const observation = await waitFor(() => haveJoined(world, args), { timeoutMs: args.timeoutMs });
    if (!observation.done)
      throw new MigrationError(`${observation.found}. Check the servers' logs for the reason.`);
  },
});

/** Observers count as joined. The leader does not count them as synced. */
async function haveJoined(world: World, ensemble: Ensemble): Promise<Observation<never>> {
  const servers = endpointsOf(world, ensemble);
  const answers = await Promise.all(servers.map(askPatiently));
  const modes = answers.map((answer) => (answer.kind === "serving" ? answer.mode : answer.kind));
  const found = servers.map(({ host }, index) => `${host.name} ${modes[index]}`).join(", ");
  // With standaloneEnabled=false, a single server leads.
  const lead = servers.length === 1 && modes[0] !== "leader" ? "standalone" : "leader";
  const leader = servers[modes.indexOf(lead)];
  const count = (mode: Mode) => modes.filter((one) => one === mode).length;
  const complete = count(lead) === 1 && count("follower") + count("observer") === servers.length - 1;
  if (!complete || !leader) return { done: false, found };
  if (servers.length === 1) return { done: true, found };
  const mntr = await askMntr(leader);
  // If the server does not allow mntr, we only have its answer to srvr.
  if (!mntr) return { done: true, found };
  const synced = mntr.syncedFollowers ?? 0;
  return { done: synced === count("follower"), found: `${found}, ${synced} synced` };
}
