/** The part of reports and plan pages that depends only on the arguments of the migration. */
import { namesOf } from "../../arguments/hosts";
import type { ObservedConsumer } from "../../consumers/driver";
import type { ActiveSide } from "../../engine/operation";
import { describeSteps } from "../../engine/plan-text";
import type { Fact } from "../../report/model";
import type { Hosts } from "../../transports/contract";
import { addressOf } from "../../zookeeper/args";
import { kindOf } from "../../consumers/drivers";
import { clientsOf } from "../repoint/consumers";
import type { EitherEnsemble, MigrationArgs } from "../args";
import { gatherHosts, isManaged } from "../args";
import { planRollbackOffline } from "../plan/offline";
import { strategyOf } from "../strategies/kinds";
import { hostMapsOf } from "../args";

/** @param to the side that becomes active */
export function factsOf(desired: MigrationArgs, to: ActiveSide): Fact[] {
  const source = formatEnsemble(desired.source);
  const target = formatEnsemble(desired.target);
  return [
    ["from", to === "target" ? source : target],
    ["to", to === "target" ? target : source],
    ["strategy", strategyOf(desired).says],
    [
      "old ensemble",
      desired.fence === "stopSource" ? "stopped by the move" : "goes on serving other clients",
    ],
    ...desired.consumers.map((consumer): Fact => [
      `consumer ${consumer.name}`,
      `${consumer.kind}: ${clientsOf(consumer)
        .map(({ name, address }) => `${name} (${address})`)
        .join(", ")}`,
    ]),
  ];
}

/** The risks that the user has accepted in the arguments. */
export function acceptedBy(desired: MigrationArgs): string[] {
  const { hosts } = gatherHosts(hostMapsOf(desired));
  const careless = namesOf(hosts).filter((name) => hosts[name]?.connection.insecureIgnoreHostKey);
  return [
    ...(desired.acceptDataLoss ? ["acceptDataLoss: a move that would lose something may go on"] : []),
    ...(desired.acceptForeignClients
      ? [
          "acceptForeignClients: clients that are not consumers are cut off" +
            (strategyOf(desired).keepsSessions ? ", unless they know both ensembles" : ""),
        ]
      : []),
    ...(desired.fence === "consumersOnly" ? ["fence consumersOnly: the source goes on serving others"] : []),
    ...(desired.cleanUpSource ? ["cleanUpSource: finalizing removes the source's data"] : []),
    ...(careless.length > 0
      ? [`insecureIgnoreHostKey: the host key of ${careless.join(", ")} was not checked`]
      : []),
    ...desired.consumers.flatMap((consumer) =>
      kindOf(consumer)
        .acceptedBy(consumer)
        .map((choice) => `${consumer.name}: ${choice}`),
    ),
  ];
}

/** @param consumers as they will be when the rollback begins */
export function rollbackOf(
  desired: MigrationArgs,
  { active, finalized }: { readonly active: ActiveSide; readonly finalized: boolean },
  consumers: readonly ObservedConsumer[],
): { readonly rollback: readonly string[]; readonly rollbackUntil: string } {
  if (finalized) return { rollback: [], rollbackUntil: "Closed: the migration is finalized." };
  if (active === "source") {
    return {
      rollback: [],
      rollbackUntil:
        "The source is active, so there is no rollback. pulumi up with active: target moves to the target.",
    };
  }
  return {
    rollback: describeSteps(planRollbackOffline(desired, consumers)),
    rollbackUntil:
      "You can roll back until you set finalized: true. Run pulumi destroy, or set active: source and run pulumi up. Both keep the data that was written since the move, and do this:",
  };
}

export function onCallOf({ onCall }: MigrationArgs): Fact[] {
  return onCall.map(({ name, contact }) => [name, contact ?? ""]);
}

function formatEnsemble(ensemble: EitherEnsemble): string {
  const servers = formatHosts(ensemble.hosts, ensemble.clientPort);
  return isManaged(ensemble) ? `ZooKeeper ${ensemble.version}\n${servers}` : servers;
}

function formatHosts(hosts: Hosts, port: number): string {
  return namesOf(hosts)
    .map((name) => `${name} (${addressOf(hosts, name)}:${port})`)
    .join(", ");
}
