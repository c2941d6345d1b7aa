/** Waits until servers that were started form one ensemble: one leader, and every other server synced. */
import { z } from "zod";
import { MigrationError } from "../../engine/errors";
import type { Observation, Step } from "../../engine/step";
import { waitFor } from "../../engine/wait";
import { defineEnsembleStep, nameParam } from "../define-step";
import type { Mode } from "../client/fourlw";
import { parseMntr } from "../client/fourlw";
import { namesIn, type Ensemble, type Server } from "../ensemble";

/** @param via the host under which progress and the journal show this step */
export function joinedStep(ensemble: Ensemble, via: Pick<Server, "name">, timeoutMs: number): Step {
  const servers = namesIn(ensemble);
  return joined.step(
    { ensemble },
    { id: `joined ${servers.join(" ")}`, host: via.name, params: { servers, timeoutMs } },
  );
}

export const joined = defineEnsembleStep({
  kind: "zk.joined",
  role: "check",
  preview: { name: "whether the servers form a quorum", runs: "unlessHostsChange" },
  params: z.object({ servers: z.array(nameParam), timeoutMs: z.number() }),
  describe: ({ params }) => ({
    action: `wait for one leader and ${params.servers.length - 1} synced followers`,
  }),
  observe: ({ ensemble, params }) => haveJoined(ensemble.only(params.servers)),
  apply: ({ ensemble, params: { servers, timeoutMs }, maxWaitMs = Infinity }) =>
    awaitJoined(ensemble.only(servers), Math.min(timeoutMs, maxWaitMs)),
});

/** @throws MigrationError if they have not joined in that time */
export async function awaitJoined(ensemble: Ensemble, timeoutMs: number): Promise<void> {
  const { done, found } = await waitFor(() => haveJoined(ensemble), { timeoutMs });
  if (!done)
    throw new MigrationError("server-not-joined", `${found}. Check the servers' logs for the reason.`);
}

/** Observers count as joined. The leader does not count them as synced. */
async function haveJoined({ servers }: Ensemble): Promise<Observation<never>> {
  const answers = await Promise.all(servers.map((server) => server.status()));
  const modes = answers.map((answer) => (answer.kind === "serving" ? answer.mode : answer.kind));
  const found = servers.map(({ name }, index) => `${name} ${modes[index]}`).join(", ");
  // With standaloneEnabled=false, a single server leads.
  const lead = servers.length === 1 && modes[0] !== "leader" ? "standalone" : "leader";
  const leader = servers[modes.indexOf(lead)];
  const count = (mode: Mode) => modes.filter((one) => one === mode).length;
  const complete = count(lead) === 1 && count("follower") + count("observer") === servers.length - 1;
  if (!complete || !leader) return { done: false, found };
  if (servers.length === 1) return { done: true, found };
  const mntr = await leader.ask("mntr");
  // If the server does not allow mntr, we only have its answer to srvr.
  if (mntr.kind !== "answered") return { done: true, found };
  const synced = parseMntr(mntr.text).syncedFollowers ?? 0;
  return { done: synced === count("follower"), found: `${found}, ${synced} synced` };
}
