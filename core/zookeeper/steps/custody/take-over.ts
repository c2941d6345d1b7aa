/**
 * Takes the servers of an existing target from their owner, before a move replaces their data.
 *
 * The preflight checks found the servers unused, but may be minutes old by now, or days in a resumed run. So the step:
 * 1. Checks again that no server which clients can reach has a client or a znode.
 * 2. Stops and disables all servers.
 * 3. Checks that their files have no znodes, which catches a write made between 1 and 2.
 *
 * If the last check refuses, the hand-back (`migration/prepare/hand-back.ts`) starts the servers again on their unchanged data.
 */
import { z } from "zod";
import { askEach, selectUnconfirmed } from "../../../engine/ask";
import { gatherOrRefuse, Refusal } from "../../../engine/errors";
import type { Step } from "../../../engine/step";
import { checkNoZnodes, checkOpenServersUnused } from "../../observation/check-unused";
import { observeEnsemble, type EnsembleFacts } from "../../observation/observe";
import { hasBackup } from "../../server/data/backup";
import { formatServers, listServerNames, type Ensemble } from "../../server/ensemble";
import {
  defineEnsembleStep,
  isAboutToApply,
  NOT_APPLIED_YET,
  type StepContextFor,
} from "../definition/define-step";
import type { MoveArgs, MoveFacts } from "../definition/move";

const params = z.object({
  /** Whether the servers hold what an earlier migration has copied, which the preflight checks have compared with the journal. */
  hasEarlierCopy: z.boolean(),
});

type Context = StepContextFor<typeof params, { readonly ensemble: Ensemble }>;

/**
 * Returns no step unless the destination is an existing target, which is the only kind of ensemble with a `profile`.
 */
export function takeOverSteps({ to }: MoveArgs, { destinationHasEarlierCopy = false }: MoveFacts): Step[] {
  if (!to.profile) return [];
  // The servers must stay stopped until the move starts them. A resumed run that finds one running starts over.
  const holdsUntil = `start ${listServerNames(to)[0]}`;
  return [
    takeOver.step({ ensemble: to }, { params: { hasEarlierCopy: destinationHasEarlierCopy }, holdsUntil }),
  ];
}

export const takeOver = defineEnsembleStep({
  kind: "zk.takeOver",
  id: "take over",
  role: "prepare",
  params,
  describe: ({ ensemble }) => ({
    action: `check that ${formatServers(ensemble)} still have no client and no znode, and stop them`,
  }),
  async observe(context) {
    // Servers that are stopped already must still be disabled and checked, so a step that has never completed is always
    // applied. The remaining lines are for the observation after `apply`, and for a resumed run.
    if (isAboutToApply(context)) return NOT_APPLIED_YET;
    const observations = await Promise.all(context.ensemble.servers.map((server) => server.observeStopped()));
    return observations.find(({ done }) => !done) ?? { done: true, found: "stopped" };
  },
  async apply(context) {
    const { ensemble } = context;
    // 1. A server is "open" if it runs, and no firewall rule of a move keeps clients out.
    const problems = await checkOpenServersUnused(ensemble, await observeAllServers(ensemble));
    if (problems.length > 0) throw new Refusal(problems);
    // 2. Stop the servers.
    await gatherOrRefuse(ensemble.servers.map((server) => server.stop({ disable: true })));
    // 3. Check the files, unless they are known to hold an earlier copy.
    if (!context.params.hasEarlierCopy) await requireOwnFilesEmpty(context);
  },
});

/** @throws the failure of a host that cannot be observed */
export async function observeAllServers(ensemble: Ensemble): Promise<EnsembleFacts> {
  const facts = await observeEnsemble(ensemble, { findsSupervisors: false });
  for (const { failure } of facts.servers) if (failure) throw failure.error;
  return facts;
}

/**
 * Refuses if the files of a stopped server have znodes. A server that has a backup of this run is skipped: an earlier
 * try of the run has checked its own files and set them aside, so its current files are the move's.
 */
async function requireOwnFilesEmpty({ ensemble, run }: Context): Promise<void> {
  const { servers: serverFacts } = await observeAllServers(ensemble);
  const answers = await askEach(serverFacts, (facts) => hasBackup(ensemble.server(facts.server.name), run));
  // A server whose host has not answered the question is checked too.
  const withoutBackup = selectUnconfirmed(answers);
  const problems = await checkNoZnodes(ensemble, { servers: withoutBackup });
  if (problems.length > 0) throw new Refusal(problems);
}
