/**
 * Reloads a server's unchanged configuration, which keeps its session. This verifies that the user has the grant and
 * that no file is broken. A broken file can go unnoticed, because the server keeps its previous configuration.
 */
import { getErrorText, Refusal, type MigrationError } from "../../../engine/errors";
import type { Observation, Step } from "../../../engine/step";
import { isRollback } from "../../driver";
import type { ReplicaServerFacts } from "../facts";
import { QueryFailed, reloadConfig } from "../query";
import { toClickHouseServer } from "../server";
import { defineClickHouseStep, type Context, type Subject } from "./define";
import type { TrialTime } from "./try-edit";

export function tryReloadStep(subject: Subject, { name }: ReplicaServerFacts, when: TrialTime): Step {
  return tryReload.step(subject, {
    id: `try to reload ${subject.consumer.name} ${name} ${when}`,
    host: name,
    params: {},
    // An interrupted move may wait for days between this step and the fence, so the reload is repeated on resume.
    startsAgain: when === "again" ? true : undefined,
  });
}

export const tryReload = defineClickHouseStep({
  kind: "ck.tryReload",
  role: "check",
  preview: { name: "SYSTEM RELOAD CONFIG", runs: "never" },
  describe: () => ({ action: "reload the configuration unchanged, to test that it loads" }),
  async observe(context): Promise<Observation> {
    if (context.applied) return { done: true, found: "it has reloaded" };
    if (!context.has(context.step.id)) return { done: false, found: "not tried yet" };
    // An earlier process has run this step, and the run is being resumed, so the reload is tried again. The fence may
    // have stopped the server by now. Only an error that ClickHouse itself returns therefore counts as a failure.
    const failure = await attemptReload(context);
    return {
      done: !(failure instanceof QueryFailed),
      found: failure ? getErrorText(failure) : "it has reloaded",
    };
  },
  async apply(context) {
    const failure = await attemptReload(context);
    if (!failure) return;
    if (!(failure instanceof QueryFailed)) throw failure;
    const fix = isDenied(failure)
      ? `Run GRANT SYSTEM RELOAD CONFIG ON *.* TO ${context.consumer.query.user}, or name another query.user.`
      : "Repair its configuration, until SYSTEM RELOAD CONFIG works.";
    throw new Refusal([
      {
        code: "clickhouse-cannot-reload",
        where: context.host.name,
        message: `SYSTEM RELOAD CONFIG fails: ${failure.reason}. The server could not load the new ZooKeeper nodes.`,
        fix,
      },
    ]);
  },
});

async function attemptReload(context: Context): Promise<MigrationError | undefined> {
  const failure = await reloadConfig(toClickHouseServer(context));
  // A rollback does not require the grant, because it can wait for the server's automatic reload.
  if (failure && isDenied(failure) && isRollback(context)) return undefined;
  return failure;
}

function isDenied(failure: MigrationError): boolean {
  return failure instanceof QueryFailed && failure.is("ACCESS_DENIED", "READONLY");
}
