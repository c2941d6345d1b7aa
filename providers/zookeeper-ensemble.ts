/** `ZooKeeperEnsemble`: installs, configures and runs an ensemble. */
import type * as pulumi from "@pulumi/pulumi";
import { managedEnsembleSchema } from "../core/migration/state/args";
import type { Ensemble } from "./arguments";
import type { Arguments, Consumer, DeepInput } from "./inputs";
import { buildResourceProperties } from "./inputs";
import { getModuleName, OwnResource } from "./own-resource";
import { thinProvider } from "./thin-provider";

/** What to install, and on which hosts. */
export type ZooKeeperEnsembleArgs = Arguments<Ensemble>;

interface FollowingConsumers {
  /**
   * The consumers by name, which are repointed one host at a time when `hosts` changes. Leave them out while a
   * `ConsumerRepoint` of a migration that is not finalized manages them.
   */
  readonly consumers?: Readonly<Record<string, DeepInput<Consumer>>>;
}

interface ZooKeeperEnsembleOptions extends pulumi.CustomResourceOptions {
  /** `active` of the migration to this ensemble. With `source`, changes and repairs wait until the rollback is done. */
  readonly activeSide?: pulumi.Input<"source" | "target" | undefined>;
  /** Set by a stack without a source. Refuses to drop a migration to this ensemble that is not finalized. */
  readonly standsAlone?: true;
}

export interface EnsembleServer {
  readonly id: number;
  readonly address: string;
  readonly clientPort: number;
}

/**
 * An ensemble that is installed, configured and run on your hosts. Changes of its settings, `version` and `hosts` are
 * rolled out one server at a time.
 *
 * @example
 * const ensemble = new ZooKeeperEnsemble("new", {
 *   hosts: {
 *     "zk-new1": { connection: { host: "192.0.2.21", hostKey: "ssh-ed25519 AAAA…" } },
 *     "zk-new2": { connection: { host: "192.0.2.22", hostKey: "ssh-ed25519 AAAA…" } },
 *     "zk-new3": { connection: { host: "192.0.2.23", hostKey: "ssh-ed25519 AAAA…" } },
 *   },
 *   distribution: { url: "https://mirror.example.com/apache-zookeeper-3.7.1-bin.tar.gz", sha512: "…" },
 *   startsWithData: true, // a ZkDataMigration brings the data, and starts the servers
 * });
 */
export class ZooKeeperEnsemble extends OwnResource {
  /** The connect string for clients, such as `192.0.2.21:2181,192.0.2.22:2181,192.0.2.23:2181`. */
  declare readonly connectString: pulumi.Output<string>;
  declare readonly servers: pulumi.Output<Record<string, EnsembleServer>>;
  /** What the preview showed. */
  declare readonly plan: pulumi.Output<unknown>;
  /** What destroy would do. */
  declare readonly rollbackPlan: pulumi.Output<string>;
  /** How the hosts differed from the arguments at the last `pulumi refresh`. */
  declare readonly drift: pulumi.Output<string[]>;
  /** The arguments. A migration needs them, and they are known already in the first preview. */
  readonly args: ZooKeeperEnsembleArgs;

  constructor(
    name: string,
    { consumers, ...args }: ZooKeeperEnsembleArgs & FollowingConsumers,
    { activeSide, standsAlone, ...options }: ZooKeeperEnsembleOptions = {},
  ) {
    const outputs = ["connectString", "servers", "plan", "rollbackPlan", "timeline", "drift"];
    const resource = { name, type: "ZooKeeperEnsemble", parent: options.parent, outputs };
    super(
      thinProvider("ensemble"),
      name,
      {
        ...buildResourceProperties(managedEnsembleSchema, { ...args, consumers }, resource),
        activeSide,
        standsAlone,
      },
      options,
      getModuleName(resource.type),
      resource.type,
    );
    this.args = args;
  }
}
