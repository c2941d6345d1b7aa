/**
 * The step `ck.tryReload` makes a ClickHouse server reload its unchanged configuration, as a trial of the reload that will repoint
 * it. It shows that our user has the grant, and that no file is broken. A broken file can otherwise go unnoticed, because a running
 * server keeps its previous configuration. Most releases keep their ZooKeeper session; for the others, the step waits for the tables.
 */
import { z } from "zod";
import { getErrorText, MigrationError, Refusal, type Problem } from "../../../engine/errors";
import type { Observation, Step } from "../../../engine/step";
import { isAboutToApply } from "../../../zookeeper/steps/definition/define-step";
import { isRollback } from "../../driver";
import { formatIdentifier, QueryFailed, reloadConfig } from "../query";
import { toClickHouseServer } from "../server";
import type { ServerFacts } from "../server-facts";
import { mayReconnectOnUnchangedReload } from "../version";
import { defineClickHouseStep, type Context, type Subject } from "./define";
import { ignoredEnsemblesParams, waitForTables, type HealthContext } from "./table-health";
import { TRIAL_ID_SUFFIXES, type TrialTime } from "./try-edit";

export function tryReloadStep(
  subject: Subject,
  { name, version, staying }: ServerFacts,
  when: TrialTime,
): Step {
  const id = `try to reload ${subject.consumer.name} ${name} ${TRIAL_ID_SUFFIXES[when]}`;
  // An interrupted move may wait for days between the last trial and the fence. `startsAgain` makes a resumed run call `observe`
  // for this step although it has finished, and go back to the step if it is no longer done.
  const startsAgain = when === "before fence" ? true : undefined;
  const params = mayReconnectOnUnchangedReload(version) ? { mayReconnect: true, staying } : {};
  return tryReload.step(subject, { id, host: name, params, startsAgain });
}

export const tryReload = defineClickHouseStep({
  kind: "ck.tryReload",
  role: "check",
  params: ignoredEnsemblesParams.extend({ mayReconnect: z.boolean().optional() }),
  preview: { name: "SYSTEM RELOAD CONFIG", runs: "never" },
  describe: () => ({ action: "reload the configuration unchanged, to test that it loads" }),
  async observe(context): Promise<Observation> {
    if (isAboutToApply(context)) return { done: false, found: "not tried yet" };
    const wasJustApplied = context.applied;
    if (wasJustApplied) return { done: true, found: "it has reloaded" };
    return retryAfterResume(context);
  },
  async apply(context) {
    const reload = await attemptReload(context);
    if (reload.outcome === "no answer") throw reload.error;
    if (reload.outcome === "rejected") throw new Refusal([cannotReloadProblem(context, reload.error)]);
    if (context.params.mayReconnect) await awaitWritableAgain(context);
  },
});

/** The next wave has the other replicas of this server's shards. */
async function awaitWritableAgain(context: HealthContext): Promise<void> {
  const { state, found } = await waitForTables(context);
  if (state === "writable") return;
  throw new MigrationError(
    "clickhouse-unwritable-after-trial",
    `the tables on ${context.host.name} have not become writable after a reload of the unchanged configuration: ${found}. ` +
      "Look at ClickHouse's log, and run the same command again once they are.",
  );
}

/** An earlier process has passed the trial. Only another reload can show whether the files are still intact. */
async function retryAfterResume(context: Context): Promise<Observation> {
  const reload = await attemptReload(context);
  switch (reload.outcome) {
    case "passed":
      return { done: true, found: "it has reloaded" };
    case "rejected":
      return { done: false, found: getErrorText(reload.error) };
    case "no answer":
      // The interrupted run may have gone on to stop the server, so its silence is no reason to go back.
      return { done: true, found: getErrorText(reload.error) };
  }
}

type ReloadAttempt =
  | { readonly outcome: "passed" }
  /** ClickHouse has answered with an error. */
  | { readonly outcome: "rejected"; readonly error: QueryFailed }
  | { readonly outcome: "no answer"; readonly error: MigrationError };

async function attemptReload(context: Context): Promise<ReloadAttempt> {
  const error = await reloadConfig(toClickHouseServer(context));
  if (!error) return { outcome: "passed" };
  if (!(error instanceof QueryFailed)) return { outcome: "no answer", error };
  // A rollback does not require the grant, because it can wait for the server's automatic reload.
  if (lacksGrant(error) && isRollback(context)) return { outcome: "passed" };
  return { outcome: "rejected", error };
}

function lacksGrant(error: QueryFailed): boolean {
  return error.is("ACCESS_DENIED", "READONLY");
}

function cannotReloadProblem({ host, consumer }: Context, error: QueryFailed): Problem {
  const fix = lacksGrant(error)
    ? `Run GRANT SYSTEM RELOAD CONFIG ON *.* TO ${formatIdentifier(consumer.query.user)}, or name another query.user.`
    : "Repair its configuration, until SYSTEM RELOAD CONFIG works.";
  return {
    code: "clickhouse-cannot-reload",
    where: host.name,
    message: `SYSTEM RELOAD CONFIG fails: ${error.reason}. The server could not load the new ZooKeeper nodes.`,
    fix,
  };
}
