/**
 * Tells what the user has changed since a run was planned. Pure. Steps ask the current arguments, so a corrected command
 * or time limit simply applies. The first entry of a run notes the rest, which is only compared:
 * - its choices: what the arguments ask for. If they differ, the run is undone and planned again.
 * - its places: the folders, ports and files that it works on. If they differ, it can be neither resumed nor undone.
 */
import type { ConsumerArgs } from "../../consumers/driver";
import { declaredBy } from "../../consumers/drivers";
import type { Operation } from "../../engine/operation";
import { fingerprint } from "../../engine/plan-text";
import type { Plan } from "../../engine/step";
import { stepsOf } from "../../engine/step";
import type { MigrationArgs } from "../state/args";
import { argumentsOf } from "../state/args";
import { planOperationOffline } from "./offline";

const SIDES = ["source", "target"] as const;

/** The plan of a move or a repointing, ready for the journal. */
export function withChoices(plan: Plan, args: MigrationArgs): Plan {
  return { ...plan, choices: choicesOf(args, plan.operation), places: placesOf(args, plan.operation) };
}

export function hasSameChoices({ choices, operation }: Plan, args: MigrationArgs): boolean {
  return choices === choicesOf(args, operation);
}

/** The arguments are planned offline, so every one that reaches a step's params counts. */
function choicesOf(args: MigrationArgs, operation: Operation): string {
  const { strategy } = args;
  const { version, membership, juteMaxBuffer, extendedTypes } = argumentsOf(args).ensemble("target");
  const isMove = operation.kind === "move";
  return fingerprint({
    steps: stepsOf(planOperationOffline(args, operation)).map(({ id, host, kind, params }) => [
      id,
      host,
      kind,
      params,
    ]),
    places: placesOf(args, operation),
    roots: typeof strategy !== "string" && strategy.kind === "tree" ? strategy.roots : [],
    // The data is written for these.
    target: isMove ? [version, membership, juteMaxBuffer, extendedTypes] : [],
    consumers: args.consumers
      .filter(({ name }) => operation.kind !== "repoint" || name === operation.consumer)
      // If a command should have stopped the writers and did not, the corrected one must run.
      .map((one: ConsumerArgs) => [
        declaredBy(one).choices,
        isMove ? [one.writers?.pause, one.writers?.addresses] : [],
      ]),
  });
}

/** As JSON, by the argument that names each. Only a repointing changes a consumer's files. */
export function placesOf(args: MigrationArgs, operation: Operation): Record<string, string> {
  const ofEnsembles = SIDES.flatMap((side) => {
    const { dataDir, dataLogDir = dataDir, clientPort } = args[side];
    return named(side, { dataDir, dataLogDir, clientPort });
  });
  const ofConsumer = args.consumers
    .filter(({ name }) => operation.kind === "repoint" && name === operation.consumer)
    .flatMap((one) => named(`consumers.${one.name}`, declaredBy(one).places));
  return Object.fromEntries([...ofEnsembles, ...ofConsumer]);
}

function named(prefix: string, values: Readonly<Record<string, unknown>>): [string, string][] {
  return Object.entries(values).map(([name, value]) => [`${prefix}.${name}`, JSON.stringify(value)]);
}
