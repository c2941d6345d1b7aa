/**
 * Takes the servers of an existing target from their owner, before a move replaces their data.
 *
 * The preflight checks may be minutes old by now, or days in a resumed run. So this step looks for clients and znodes again,
 * on all servers before it stops any. It then reads the files of the stopped servers, which no write can escape. If that
 * refuses, the hand-back (`migration/prepare/hand-back.ts`) starts the servers again on their unchanged data.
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
    if (isAboutToApply(context)) return NOT_APPLIED_YET;
    const observations = await Promise.all(context.ensemble.servers.map((server) => server.observeStopped()));
    return observations.find(({ done }) => !done) ?? { done: true, found: "stopped" };
  },
  async apply(context) {
    const { ensemble } = context;
    const problems = await checkOpenServersUnused(ensemble, await observeAllServers(ensemble));
    if (problems.length > 0) throw new Refusal(problems);
    await gatherOrRefuse(ensemble.servers.map((server) => server.stop({ disable: true })));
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
  const { servers } = await observeAllServers(ensemble);
  const backups = await askEach(servers, ({ server: { name } }) => hasBackup(ensemble.server(name), run));
  const problems = await checkNoZnodes(ensemble, { servers: selectUnconfirmed(backups) });
  if (problems.length > 0) throw new Refusal(problems);
}
