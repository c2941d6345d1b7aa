/**
 * Lets a server reload its unchanged files. That keeps its session. It shows that the user has the grant, and that no
 * file is broken: a server with a broken file goes on with what it had, so nobody may have noticed.
 */
import { Refusal, MigrationError } from "../../../engine/errors";
import type { Observation, Step } from "../../../engine/step";
import { defineStep, type Work } from "../../../zookeeper/define-step";
import { loginArgs, serverOf, type LoginArgs } from "../asked-server";
import type { ClickHouseArgs } from "../args";
import type { ReplicaServerFacts } from "../observe";
import { query, QueryFailed, type ClickHouseServer } from "../query";
import type { Trial } from "./try-edit";

interface Args extends LoginArgs {
  /** A rollback does not insist on the grant. It can wait until the server reloads by itself. */
  readonly needsGrant: boolean;
}

export function tryReloadStep(desired: ClickHouseArgs, { name }: ReplicaServerFacts, trial: Trial): Step {
  return tryReload.step({
    id: `try to reload ${desired.name} ${name} ${trial.when}`,
    host: name,
    args: { ...loginArgs(desired), needsGrant: !trial.restore },
    says: "reload the configuration as it is: whether every file loads",
    // A standby waits between this step and the fence, perhaps for weeks.
    startsAgain: trial.when === "again" ? true : undefined,
  });
}

export const tryReload = defineStep<Args>({
  kind: "ck.tryReload",
  async observe(work): Promise<Observation> {
    if (work.applied || !work.has(work.step.id))
      return { done: work.applied, found: work.applied ? "it has reloaded" : "not tried yet" };
    // A run is resumed. Its fence may have stopped the server since, so only a refusal counts.
    const failure = await failureOf(work);
    return { done: !(failure instanceof QueryFailed), found: failure?.message ?? "it has reloaded" };
  },
  async apply(work) {
    const failure = await failureOf(work);
    if (!failure) return;
    if (!(failure instanceof QueryFailed)) throw failure;
    const fix = isDenied(failure)
      ? `Run GRANT SYSTEM RELOAD CONFIG ON *.* TO ${work.args.user}, or name another query.user.`
      : "Repair its configuration, until SYSTEM RELOAD CONFIG works.";
    const found = `that SYSTEM RELOAD CONFIG fails: ${failure.reason}`;
    throw new Refusal([
      { where: work.host.name, found, expected: "a server that can load new ZooKeeper nodes", fix },
    ]);
  },
});

async function failureOf(work: Work<Args>): Promise<MigrationError | undefined> {
  const failure = await reload(serverOf(work));
  return failure && isDenied(failure) && !work.args.needsGrant ? undefined : failure;
}

/** @returns why it has failed, if it has */
export async function reload(server: ClickHouseServer): Promise<MigrationError | undefined> {
  try {
    await query(server, "SYSTEM RELOAD CONFIG", 60_000);
    return undefined;
  } catch (error) {
    if (error instanceof MigrationError) return error;
    throw error;
  }
}

function isDenied(failure: MigrationError): boolean {
  return failure instanceof QueryFailed && failure.is("ACCESS_DENIED", "READONLY");
}
