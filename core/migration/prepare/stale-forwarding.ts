/**
 * Keeps `pulumi destroy` from reopening an existing target while an old host may still forward to it. A host that has missed the
 * rollback restores its forwarding when it returns, and the source's clients would then write to the owner's ensemble.
 */
import { defineProblem, type Problem } from "../../engine/errors";
import { activate, advise, OR, repair, SAME_COMMAND } from "../../engine/remedy";
import { listServerNames } from "../../zookeeper/server/ensemble";
import type { MigrationContext } from "../state/context";
import { readCustody } from "../state/custody";
import { listDeferredSteps } from "./deferred-steps";

/** Runs after the rollback and its maintenance, which have removed the forwarding from every old host that has caught up. */
export function checkNoStaleForwarding(context: MigrationContext): Problem[] {
  const { runtime, history } = context;
  const hasForwarded = history.runs.some(({ plan: { route } }) => route?.to === "target" && route.forwards);
  if (!hasForwarded || !readCustody(history)?.borrowedServers) return [];
  const outstanding = listDeferredSteps(context).flat();
  const laggingHosts = listServerNames(runtime.ensemble("source")).filter((name) =>
    outstanding.some(({ host }) => host === name),
  );
  return laggingHosts.length > 0 ? [staleForwardingProblem(laggingHosts)] : [];
}

const staleForwardingProblem = defineProblem("old-host-may-forward", (names: readonly string[]) => ({
  where: names.join(", "),
  message:
    "the source has the data again, but these hosts have missed the rollback, and may still forward their client port to the target. The target stays closed, because clients could write to both ensembles.",
  ...advise`Bring ${repair(names, "them")} back, and run ${SAME_COMMAND} again. ${OR}If they are gone for good, make sure that
    they never start again, move them from source.hosts to source.lost, and first run ${activate("source")}.`,
}));
