/** What Pulumi's state and the rest of the stack tell a change of a managed ensemble, in addition to the ensemble's arguments. */
import type { Consumer } from "../../consumers/drivers";
import type { ReviewedPlan } from "../../engine/reviewed-plan";
import type { Hosts } from "../../host/contract";

/** What the stack knows about the ensemble. Some of it matters only if all hosts were rebuilt, and so have lost the journal. */
export interface KnownInstallation {
  /**
   * Whether Pulumi's state has the ensemble as installed. If all hosts were rebuilt, nothing else shows that the ensemble
   * once had data.
   * @default false
   */
  readonly wasInstalled?: boolean;
  /**
   * The `acceptLoss` in Pulumi's state. If all hosts were rebuilt, this value is hashed into the token for a new loss, so that
   * the token of an earlier loss does not accept the new loss too.
   */
  readonly previousLossTokens?: unknown;
  /** Whether the ensemble is the target of a migration in its stack. @default false */
  readonly isTarget?: boolean;
  /** Whether the ensemble is the target of a migration whose source was active at the last update. @default false */
  readonly awaitsMigration?: boolean;
  /** The id (`getRestoreId`) of the backup that `restoreFrom` named in the last successful update. @default none */
  readonly restoredBackupId?: string;
}

export interface ChangeOptions extends KnownInstallation {
  /** The hosts of the last successful update. They have the logins of the members that leave. @default none */
  readonly previousHosts?: Hosts;
  /** The consumers that are repointed when the members change. @default none */
  readonly consumers?: readonly Consumer[];
  /** Whether a migration repoints these consumers, so that the ensemble only checks them. @default false */
  readonly onlyChecksConsumers?: boolean;
  /** The steps of the first round, as the preview has shown them. @default none */
  readonly reviewed?: ReviewedPlan;
}
