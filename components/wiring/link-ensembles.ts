/**
 * Connects a `ZkDataMigration`, while it is being constructed, with those of its ensembles that are `ZooKeeperEnsemble`
 * resources. Each such ensemble turns what it is told here into its own inputs (`migration-inputs.ts`).
 */
import type { Problem } from "../../core/engine/errors";
import { deriveStartsWithData } from "../../core/migration/inputs/route";
import type { ExistingEnsemble, ExistingTarget, Migration } from "../arguments";
import { ZooKeeperEnsemble, type ZooKeeperEnsembleArgs } from "../zookeeper-ensemble";
import { mapInput, readOutput } from "./deferred";
import { buildPreparedBy, type PreparedBy } from "./host-preparation";
import type { Arguments } from "./inputs";
import type { Handover, MigrationNeeds } from "./migration-inputs";
import * as pulumi from "./sdk";

/** The arguments of a migration that concern its ensembles. */
interface LinkedArgs extends Pick<Arguments<Migration>, "active" | "finalized" | "strategy"> {
  readonly source?: Arguments<ExistingEnsemble> | ZooKeeperEnsemble;
  readonly target: Arguments<ExistingTarget> | ZooKeeperEnsemble;
  readonly consumers?: object;
}

/** What a preview knows about whether the target will be there. */
export interface TargetReadiness {
  /**
   * An input for the migration and its repointings. Their providers only ask whether the preview knows its value. If it
   * does not, other resources have yet to prepare the target's hosts.
   */
  readonly preparedBy: PreparedBy | pulumi.Output<boolean>;
  /** What keeps a managed target from being installed. The migration reports it together with its own problems. */
  readonly installProblems?: Promise<readonly Problem[] | undefined>;
}

/** Tells a managed target what the migration needs of it. An existing target has no resource that could be told. */
export function linkToTarget(
  name: string,
  args: LinkedArgs,
  dependsOn: pulumi.ResourceOptions["dependsOn"],
): TargetReadiness {
  const { target } = args;
  if (target instanceof ZooKeeperEnsemble) {
    const { migrations, hostsChecked, installProblems } = target.wiring;
    migrations.incoming.add(name, describeNeeds(args, target));
    return { preparedBy: hostsChecked, installProblems };
  }
  // The hosts of an existing target can be prepared only by the resources in the migration's own `dependsOn`.
  if (!dependsOn) return { preparedBy: undefined };
  return { preparedBy: buildPreparedBy(target.hosts, dependsOn) };
}

function describeNeeds(args: LinkedArgs, target: ZooKeeperEnsemble): MigrationNeeds {
  const source = toEnsembleArguments(args.source);
  return {
    handover: decideHandover(args, target),
    activeSide: mapInput(args.active, (active) => active ?? "target"),
    startsWithData: mapInput<unknown, true | undefined>(args.strategy, deriveStartsWithData),
    inheritFrom: source && { hosts: source.hosts, clientPort: source.clientPort },
    isOpen: args.finalized !== true,
  };
}

/** Returns a promise, because in an output all the consumers would become secret as soon as one has a password. */
async function decideHandover(
  { finalized, consumers = {} }: LinkedArgs,
  target: ZooKeeperEnsemble,
): Promise<Handover> {
  const [finalizedValue, acceptLoss] = await Promise.all([
    readOutput(pulumi.output(finalized)),
    readOutput(pulumi.output(target.args.acceptLoss)),
  ]);
  const consumersIfAny = Object.keys(consumers).length > 0 ? consumers : undefined;
  // Once finalized, the repointings touch no host, and the ensemble repoints the consumers when its members change.
  if (finalizedValue === true) return { mode: "finalize", consumers: consumersIfAny };
  // Before finalizing, the ensemble needs the consumers only to check them before it restarts on older data. It never
  // restarts on older data without `acceptLoss`.
  if (acceptLoss !== undefined) return { mode: "check-consumers", consumers: consumersIfAny };
  return { mode: "none" };
}

/**
 * Tells a managed source whether the migration has `active: source`. Pulumi updates the ensemble before the migration, so
 * the ensemble must then postpone a repair that would fail, or it would block the rollback.
 */
export function linkToSource(name: string, { source, finalized, active }: LinkedArgs): void {
  if (!(source instanceof ZooKeeperEnsemble) || finalized === true) return;
  const isSourceActive = readOutput(pulumi.output(active)).then((side) => side === "source");
  source.wiring.migrations.outgoing.add(name, isSourceActive);
}

export function listManagedEnsembles({ source, target }: LinkedArgs): ZooKeeperEnsemble[] {
  return [source, target].filter((side) => side instanceof ZooKeeperEnsemble);
}

/** Returns the arguments of a managed ensemble. An existing ensemble is given as plain arguments already. */
export function toEnsembleArguments<Existing>(
  side: Existing | ZooKeeperEnsemble,
): Existing | ZooKeeperEnsembleArgs {
  return side instanceof ZooKeeperEnsemble ? side.args : side;
}
