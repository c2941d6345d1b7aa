/** `ZkDataMigration`: moves the data of one ensemble to another, and back. */
import * as pulumi from "@pulumi/pulumi";
import { migrationSchema } from "../core/migration/state/schema";
import type { Ensemble, ExistingEnsemble, Migration } from "./arguments";
import type { Arguments, Consumer, DeepInput } from "./inputs";
import { buildResourceProperties } from "./inputs";
import { getModuleName, OwnResource } from "./own-resource";
import { thinProvider } from "./thin-provider";
import { ZooKeeperEnsemble } from "./zookeeper-ensemble";

export interface ZkDataMigrationArgs extends Arguments<Omit<Migration, "source" | "target" | "consumers">> {
  /** The ensemble that has the data: an existing one, or one that Pulumi manages. It may be left out once finalized. */
  readonly source?: Arguments<ExistingEnsemble> | ZooKeeperEnsemble;
  readonly target: ZooKeeperEnsemble;
  /** A map by name, or a list. With a map, Pulumi hides only the secrets in it. With a list, it hides all of it. */
  readonly consumers?: readonly DeepInput<Consumer>[] | Readonly<Record<string, DeepInput<Consumer>>>;
}

/** A row of the timeline. */
export interface TimelineSpan {
  readonly phase: string;
  readonly from: string;
  readonly to: string;
  readonly seconds: number;
}

/**
 * The data of one ensemble, moved to another and back. It pauses its consumers, and each needs a `ConsumerRepoint` to resume.
 *
 * @example
 * const events = {
 *   kind: "clickhouse",
 *   name: "events",
 *   hosts: { ck1: { connection: { host: "192.0.2.31", hostKey: "ssh-ed25519 AAAA…" } } },
 * } as const;
 * const migration = new ZkDataMigration("data", {
 *   source: {
 *     hosts: { "zk-old1": { connection: { host: "192.0.2.11", hostKey: "ssh-ed25519 AAAA…" } } },
 *     dataDir: "/opt/zookeeper/data",
 *     start: "systemctl start zookeeper",
 *     stop: "systemctl stop zookeeper",
 *   },
 *   target: ensemble, // a ZooKeeperEnsemble
 *   consumers: { events },
 * });
 */
export class ZkDataMigration extends OwnResource {
  /** The side with the current data after the last `up`. */
  declare readonly activeSide: pulumi.Output<"target" | "source">;
  /** What the preview showed. */
  declare readonly plan: pulumi.Output<unknown>;
  /** What destroy would do, step by step. */
  declare readonly rollbackPlan: pulumi.Output<string[]>;
  /** The phases of the last move. */
  declare readonly timeline: pulumi.Output<TimelineSpan[]>;
  /**
   * The path of the HTML report of the last `up`. Undefined if a consumer was repointed after the move, in which case
   * its `ConsumerRepoint` has the report.
   */
  declare readonly report: pulumi.Output<string | undefined>;
  /** The path of the most recently reviewed plan page, on the machine that ran the preview. */
  declare readonly planPage: pulumi.Output<string | undefined>;
  /** The arguments. A {@link ConsumerRepoint} needs them, and they are known already in the first preview. */
  readonly args: Arguments<Migration>;

  constructor(name: string, args: ZkDataMigrationArgs, options?: pulumi.CustomResourceOptions) {
    const ensembles = [args.source, args.target].filter((side) => side instanceof ZooKeeperEnsemble);
    const inputs = {
      ...args,
      source: args.source instanceof ZooKeeperEnsemble ? args.source.args : args.source,
      target: args.target.args as DeepInput<Ensemble>,
      consumers: args.consumers ?? {},
    } as unknown as Arguments<Migration>;
    const outputs = ["activeSide", "plan", "planPage", "report", "rollbackPlan", "timeline"];
    const resource = { name, type: "ZkDataMigration", parent: options?.parent, outputs };
    super(
      thinProvider("migration"),
      name,
      buildResourceProperties(migrationSchema, inputs, resource),
      pulumi.mergeOptions({ dependsOn: ensembles }, options),
      getModuleName(resource.type),
      resource.type,
    );
    this.args = inputs;
  }
}
