/** `ZooKeeperMigration` is the whole migration as one component: the new ensemble, the data, and every consumer. */
import { mapValues } from "../core/engine/json";
import { COMPONENT_TYPE } from "../core/migration/inputs/component-type";
import { describeDestroy, ON_DESTROY_FINALIZED } from "../providers/lifecycle/on-destroy";
import type { ExistingTarget, Migration, Monitoring } from "./arguments";
import { ConsumerRepoint } from "./consumer-repoint";
import type { Arguments, ConsumerArgument, DeepInput } from "./wiring/inputs";
import * as pulumi from "./wiring/sdk";
import { throwIfProblems } from "./wiring/throw-problems";
import { checkCommonOptions } from "./wiring/unsupported-options";
import { ZkDataMigration, type ZkDataMigrationArgs } from "./zk-data-migration";
import { ZooKeeperEnsemble, type ZooKeeperEnsembleArgs } from "./zookeeper-ensemble";
import { ZooKeeperMonitoring } from "./zookeeper-monitoring";

export interface ZooKeeperMigrationArgs extends Omit<ZkDataMigrationArgs, "target" | "consumers" | "verify"> {
  /** The ensemble to install or, without a `distribution`, one that runs already. */
  readonly target: ZooKeeperEnsembleArgs | Arguments<ExistingTarget>;
  /** The consumers by name. Each is fenced, repointed, verified and resumed. */
  readonly consumers?: Readonly<Record<string, ConsumerArgument>>;
  /**
   * Monitoring of both sides. `{}` only writes the files. With `host`, they are also delivered.
   * @default no monitoring
   */
  readonly monitoring?: Arguments<Monitoring>;
  /** Your own checks, by consumer. */
  readonly verify?: Readonly<Record<string, DeepInput<NonNullable<Migration["verify"]>[string]>>>;
}

/**
 * Always `ZooKeeperMigrationArgs`. The first branch exists only for TypeScript to infer `Target` from. A plain `target: Target`
 * would do that too, but would accept misspelt keys in the target.
 */
type ArgsWithTarget<Target> = [Target] extends [never] ? { readonly target: Target } : ZooKeeperMigrationArgs;

/**
 * A whole move: it installs the new ensemble unless that exists, moves the data, and repoints every consumer. To roll back, run
 * `pulumi config set active source && pulumi up`. {@link ZkDataMigration} lists the keys that it reads from the
 * stack's configuration.
 *
 * @example
 * new ZooKeeperMigration("zookeeper", {
 *   source: {
 *     hosts: { "zk-old1": { connection: { host: "192.0.2.11", hostKey: "ssh-ed25519 AAAA…" } } },
 *     dataDir: "/opt/zookeeper/data",
 *     start: "systemctl start zookeeper",
 *     stop: "systemctl stop zookeeper",
 *   },
 *   target: {
 *     hosts: { "zk-new1": { connection: { host: "192.0.2.21", hostKey: "ssh-ed25519 AAAA…" } } },
 *     distribution: { url: "https://mirror.example.com/apache-zookeeper-3.9.6-bin.tar.gz", sha512: "…" },
 *   },
 *   consumers: {
 *     events: {
 *       kind: "clickhouse",
 *       hosts: { ck1: { connection: { host: "192.0.2.31", hostKey: "ssh-ed25519 AAAA…" } } },
 *     },
 *   },
 * });
 */
export class ZooKeeperMigration<Target = unknown> extends pulumi.ComponentResource {
  /** Undefined if the target is an existing ensemble, which is one without a `distribution`. */
  readonly ensemble:
    ZooKeeperEnsemble | (Target extends { readonly distribution: object } ? never : undefined);
  readonly migration: ZkDataMigration;
  readonly repoints: Readonly<Record<string, ConsumerRepoint>>;

  readonly monitoring: ZooKeeperMonitoring | undefined;
  /** The target's addresses, also while the source is active. */
  readonly connectString: ZooKeeperEnsemble["connectString"];
  /** The side with the current data after the last `up`. */
  readonly activeSide: ZkDataMigration["activeSide"];
  /** What destroy would do, step by step. */
  readonly rollbackPlan: ZkDataMigration["rollbackPlan"];
  /** The path of the HTML report of the last `up`, on the machine that ran the command. */
  readonly report: pulumi.Output<string | undefined>;
  /**
   * What `pulumi destroy` would do, in one line. Export it from your program: the preview of `destroy` calls no
   * provider, and shows only the resources' names and the stack's outputs.
   */
  readonly onDestroy: pulumi.Output<string>;

  constructor(name: string, args: ArgsWithTarget<Target>, options?: pulumi.ComponentResourceOptions) {
    throwIfProblems(checkCommonOptions(name, options));
    // Stacks of 0.1.0 and 0.2.0 have this type in their URNs. The children inherit the alias.
    const aliases = [{ type: "pulumi-zookeeper:index:ZooKeeperMigration" }];
    super(COMPONENT_TYPE, name, {}, pulumi.mergeOptions({ aliases }, options));
    const {
      target,
      consumers = {},
      verify = {},
      monitoring,
      ...migrationArgs
    } = args as ZooKeeperMigrationArgs;

    // The first child learns from its own `dependsOn` whether other resources have yet to prepare the target's hosts.
    const firstChildOptions = { parent: this, dependsOn: options?.dependsOn };
    const ensemble = hasDistribution(target)
      ? new ZooKeeperEnsemble(`${name}-ensemble`, target, firstChildOptions)
      : undefined;
    this.ensemble = ensemble as typeof this.ensemble;
    this.migration = new ZkDataMigration(
      `${name}-data`,
      { ...migrationArgs, target: ensemble ?? target, consumers, verify },
      ensemble ? { parent: this } : firstChildOptions,
    );
    this.repoints = mapValues(
      consumers,
      (consumer, key) =>
        new ConsumerRepoint(`${name}-${key}`, { consumer, migration: this.migration }, { parent: this }),
    );
    this.monitoring = monitoring && this.createMonitoring(name, monitoring);

    const reports = [this.migration, ...Object.values(this.repoints)].map(({ report }) => report);
    this.report = pulumi.all(reports).apply(selectLatestReport);
    this.onDestroy = this.migration.onDestroy.apply((effect) => {
      if (effect === ON_DESTROY_FINALIZED) return effect;
      return describeDestroy(Object.keys(consumers), { uninstallsTarget: ensemble !== undefined });
    });
    this.connectString = (ensemble ?? this.migration).connectString;
    this.activeSide = this.migration.activeSide;
    this.rollbackPlan = this.migration.rollbackPlan;
    const { onDestroy, connectString, activeSide, rollbackPlan, report } = this;
    this.registerOutputs({ onDestroy, connectString, activeSide, rollbackPlan, report });
  }

  /**
   * The monitoring depends on the repointings. Until they have finished, clients legitimately use the source, and must
   * not raise an alert.
   */
  private createMonitoring(name: string, monitoringArgs: Arguments<Monitoring>): ZooKeeperMonitoring {
    return new ZooKeeperMonitoring(
      `${name}-monitoring`,
      { ...monitoringArgs, migration: this.migration },
      { parent: this, dependsOn: Object.values(this.repoints) },
    );
  }
}

function hasDistribution(target: ZooKeeperMigrationArgs["target"]): target is ZooKeeperEnsembleArgs {
  return "distribution" in target && target.distribution !== undefined;
}

/** Each resource may have written a report, and the latest includes all earlier results. Their paths sort by time. */
function selectLatestReport(paths: readonly (string | undefined)[]): string | undefined {
  return paths
    .filter((path) => path !== undefined)
    .sort()
    .at(-1);
}
