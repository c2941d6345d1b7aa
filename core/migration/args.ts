/** The arguments of `ZkDataMigration` and `ConsumerRepoint`. `schema.ts` adds those of the strategies. */
import { createHash } from "node:crypto";
import { z } from "zod";
import { secretText } from "../arguments/fields";
import { userCommandSchema } from "../arguments/hosts";
import { isMap } from "../arguments/place";
import type { Problem } from "../engine/errors";
import type { Hosts } from "../transports/contract";
import type { EnsembleArgs, ExistingArgs } from "../zookeeper/args";
import { connectStringOf, ensembleSchema, existingEnsembleSchema } from "../zookeeper/args";
import type { Consumer } from "../consumers/drivers";
import { consumerSchema, kindOf } from "../consumers/drivers";

/** Either kind of ensemble. One that is managed here has a `distribution`. */
const eitherEnsemble = z
  .union([existingEnsembleSchema, ensembleSchema])
  .describe("the ensemble that has the data");

function listOf(value: unknown): unknown {
  if (!isMap(value)) return value;
  return Object.entries(value).map(([name, consumer]: [string, unknown]) =>
    isMap(consumer) ? { name, ...consumer } : consumer,
  );
}

/** All arguments but the strategy. */
export const commonSchema = z.strictObject({
  source: eitherEnsemble,
  target: ensembleSchema,
  active: z
    .enum(["target", "source"])
    .default("target")
    .describe("the side that serves: target moves forward, source moves back"),
  /** A list, or a map by name. In a map, only the password is hidden. In a list, a password hides the whole list. */
  consumers: z
    .preprocess(listOf, z.array(consumerSchema))
    .default([])
    .describe("who uses ZooKeeper, each by a name"),
  fence: z
    .enum(["stopSource", "consumersOnly"])
    .default("stopSource")
    .describe(
      "who can no longer write: stopSource stops the old ensemble, consumersOnly leaves it running for others",
    ),
  finalized: z.boolean().default(false).describe("whether the rollback is closed"),
  cleanUpSource: z.boolean().default(false).describe("whether finalized removes the old ensemble's data"),
  acceptDataLoss: z
    .boolean()
    .default(false)
    .describe("whether a rollback that would lose something may go on"),
  acceptForeignClients: z
    .boolean()
    .default(false)
    .describe("whether clients that are no consumers may be cut off"),
  /** Run before the fence, after the repointing, and after a rollback. */
  verify: z
    .record(z.string(), z.array(userCommandSchema))
    .default({})
    .describe("your own checks, as a list of commands for each consumer"),
  onFailure: z
    .enum(["stop", "rollBack"])
    .default("stop")
    .describe("what follows a repointing that fails: stop there, or roll back to the source"),
  onCall: z
    .array(
      z.strictObject({
        name: z.string().min(1).describe("the name of whom to call"),
        contact: z.string().optional().describe("the number or address to call"),
      }),
    )
    .default([])
    .describe("who is named in alerts and reports")
    .meta({ examples: ["[{ name: Li Wei, contact: +86 10 5555 0100 }]"] }),
  grafana: z
    .strictObject({
      url: z
        .string()
        .regex(/^https?:\/\/[^\s?#]+$/, "an address such as https://grafana.example.com")
        .describe("the address of Grafana"),
      token: secretText
        .min(1)
        .describe("the token of a service account that may read and create annotations"),
    })
    .optional()
    .describe("the Grafana on whose charts fence, repoint and release are marked"),
  reports: z
    .string()
    .min(1)
    .default("reports")
    .describe("the folder of plan pages and reports on the machine that runs Pulumi"),
});

/** A strategy's name, or its name with arguments that only the strategy knows. */
export type StrategyArgument = string | { readonly kind: string; readonly [own: string]: unknown };

export type MigrationArgs = z.output<typeof commonSchema> & {
  readonly strategy: StrategyArgument;
  /** No argument: the name of the strategy that `auto` has chosen in the preview. It does not choose again. */
  readonly reviewed?: string;
};

export type EitherEnsemble = EnsembleArgs | ExistingArgs;

export interface RepointArgs {
  readonly consumer: Consumer;
  readonly migration: MigrationArgs;
  readonly verify?: MigrationArgs["verify"][string];
}

export function isManaged(ensemble: EitherEnsemble): ensemble is EnsembleArgs {
  return "distribution" in ensemble;
}

/**
 * The name of a migration on the hosts. It is made from the two ensembles alone. So another checkout, another backend,
 * or a stack whose state was lost finds the same journal and the same lock.
 */
export function migrationId(desired: Pick<MigrationArgs, "source" | "target">): string {
  const both = `${connectStringOf(desired.source)} ${connectStringOf(desired.target)}`;
  return `migration-${createHash("sha256").update(both).digest("hex").slice(0, 12)}`;
}

export function ensembleId(desired: EnsembleArgs): string {
  return `ensemble-${createHash("sha256").update(connectStringOf(desired)).digest("hex").slice(0, 12)}`;
}

/** The hosts of both sides and of every consumer. */
export function hostMapsOf(desired: MigrationArgs): Hosts[] {
  const ofConsumers = desired.consumers.map((one) => kindOf(one).hostsOf(one));
  return [desired.source.hosts, desired.target.hosts, ...ofConsumers];
}

/** All hosts of a migration by name. Checks about two different hosts with the same name. */
export function gatherHosts(maps: readonly Hosts[]): { hosts: Hosts; problems: Problem[] } {
  const hosts: Record<string, Hosts[string]> = {};
  const problems: Problem[] = [];
  for (const [name, host] of maps.flatMap((map) => Object.entries(map))) {
    const other = hosts[name];
    if (other && other.connection.host !== host.connection.host) {
      problems.push({
        where: `hosts.${name}`,
        found: `two hosts of that name: ${other.connection.host} and ${host.connection.host}`,
        expected: "one name for one machine, in all ensembles and consumers together",
        fix: "Rename one of them.",
      });
    }
    hosts[name] = host;
  }
  return { hosts, problems };
}
