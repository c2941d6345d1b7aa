/** The ways in which a run can fail to get or keep the migration's lock (`lock.ts`). */
import { formatFailedUndo, getErrorText, MigrationError } from "../engine/errors";
import { advise, repair, SAME_COMMAND } from "../engine/remedy";
import type { Host } from "../host/contract";
import { adviseUnrecordedNames } from "./unrecorded-names";

/** Another run has the lock. */
export class LockHeld extends MigrationError {
  constructor(
    readonly host: string,
    readonly owner: string,
  ) {
    super(
      "lock-held",
      `${host}: another run is in progress: ${owner}. ` +
        "Nothing was changed. Wait for it to end, or stop it: its lock is released when its process ends.",
    );
  }
}

/** Too few hosts could be locked. */
export class LockUnavailable extends MigrationError {
  constructor(hosts: readonly Host[], failures: readonly Error[]) {
    super(
      "lock-without-majority",
      `cannot lock a majority of ${hosts.map((host) => host.name).join(", ")}: ` +
        `${failures.map(getErrorText).join("; ")}. Nothing was changed. Repair the hosts that failed, and run the same command again.` +
        adviseUnrecordedNames(hosts).fix,
    );
  }
}

/** The run has stopped, because it no longer has the lock. */
export class LockLost extends MigrationError {
  /**
   * @param hosts those on which the lock has ended
   * @param wasYielded whether a run of a higher rank has asked for it
   * @param undoneFailure the error whose undo the loss has interrupted
   */
  constructor(
    readonly hosts: readonly string[],
    readonly wasYielded = false,
    undoneFailure?: Error,
  ) {
    const loss = `the lock was lost on ${hosts.join(", ")}. This run stops, because another one may have begun.`;
    super("lock-lost", undoneFailure ? formatFailedUndo(undoneFailure, loss) : loss, {
      advice: advise`Make sure that ${repair(hosts, "these hosts")} are reachable, and run ${SAME_COMMAND} again.`,
    });
  }
}
