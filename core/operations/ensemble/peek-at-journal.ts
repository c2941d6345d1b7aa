/**
 * A quick look at a managed ensemble's journal, which gives up on hosts that fail or are slow to answer. Pulumi asks the ensemble's
 * provider such questions before every update, including the rollback of a migration away from a dead ensemble. They must not block that.
 */
import { listHostNames } from "../../arguments/hosts";
import { MigrationError } from "../../engine/errors";
import type { Entry } from "../../engine/journal";
import { withRuntime } from "../../migration/session/runtime";
import { shortenConnectTimeouts } from "../../migration/session/short-timeouts";
import { readJournal } from "../../migration/session/unlocked-journal";
import { getEnsembleId, type WrittenEnsemble } from "../../zookeeper/config/args";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import { NotOwner } from "./session";

/** Reads the journal without the lock. Returns no entries if it cannot be read quickly. */
export async function peekAtJournal(args: WrittenEnsemble): Promise<readonly Entry[]> {
  const entries = await tryOnHosts(args, (runtime) => readJournal(runtime, listHostNames(args.hosts)));
  return entries ?? [];
}

/**
 * Connects with short timeouts, and calls `act`.
 * @returns undefined if `act` has failed because of the hosts
 * @throws NotOwner if `act` is refused because another resource owns the ensemble
 */
export function tryOnHosts<T>(
  args: WrittenEnsemble,
  act: (runtime: RuntimeContext) => Promise<T>,
): Promise<T | undefined> {
  const options = { migration: getEnsembleId(args), hosts: [shortenConnectTimeouts(args.hosts)] };
  return withRuntime(options, (runtime) => act(runtime).catch(ignoreFailureOfHosts));
}

function ignoreFailureOfHosts(error: unknown): undefined {
  if (error instanceof MigrationError && !(error instanceof NotOwner)) return undefined;
  throw error;
}
