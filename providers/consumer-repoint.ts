/** `ConsumerRepoint`: points a consumer at the migration's active side. */
import * as pulumi from "@pulumi/pulumi";
import { repointSchema } from "../core/migration/state/schema";
import type { ConsumerRepoint as Repoint, Migration } from "./arguments";
import type { DeepInput } from "./inputs";
import { buildResourceProperties } from "./inputs";
import { getModuleName, OwnResource } from "./own-resource";
import { thinProvider } from "./thin-provider";
import type { TimelineSpan } from "./zk-data-migration";
import type { ZkDataMigration } from "./zk-data-migration";

export interface ConsumerRepointArgs {
  /** One of the migration's consumers. */
  readonly consumer: DeepInput<Repoint["consumer"]>;
  readonly migration: ZkDataMigration;
  /** Your own checks. They run before writes continue. */
  readonly verify?: DeepInput<NonNullable<Repoint["verify"]>>;
}

/**
 * Points one consumer of a migration at the active side, verifies it, and resumes its writers.
 *
 * @example
 * new ConsumerRepoint("events", {
 *   migration, // a ZkDataMigration
 *   consumer: events, // the same object as in its `consumers`
 *   verify: [{ run: "clickhouse-client -q 'SELECT count() FROM events'", on: "ck1" }],
 * });
 */
export class ConsumerRepoint extends OwnResource {
  /** What the preview showed. */
  declare readonly plan: pulumi.Output<unknown>;
  /** What destroy would do. */
  declare readonly rollbackPlan: pulumi.Output<string>;
  declare readonly timeline: pulumi.Output<TimelineSpan[]>;
  /** From the fence until the last writer is resumed. */
  declare readonly writePauseSeconds: pulumi.Output<number | undefined>;

  /** The path of the HTML report of the last `up`. */
  declare readonly report: pulumi.Output<string | undefined>;

  constructor(name: string, args: ConsumerRepointArgs, options?: pulumi.CustomResourceOptions) {
    const outputs = ["plan", "report", "rollbackPlan", "timeline", "writePauseSeconds"];
    const resource = { name, type: "ConsumerRepoint", parent: options?.parent, outputs };
    const inputs = {
      consumer: args.consumer,
      migration: args.migration.args as DeepInput<Migration>,
      verify: args.verify,
    };
    super(
      thinProvider("repoint"),
      name,
      buildResourceProperties<Repoint>(repointSchema, inputs, resource),
      pulumi.mergeOptions({ dependsOn: [args.migration] }, options),
      getModuleName(resource.type),
      resource.type,
    );
  }
}
