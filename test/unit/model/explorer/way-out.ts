/**
 * The property "a way out". Once faults stop, an operator who follows the advice gets a serving ensemble, and can then
 * roll back or finalize. Each of these may take three commands.
 *
 * The network heals, but a failed minority of an ensemble is repaired only when the data is to stay on that ensemble.
 */
import type { ActiveSide } from "../../../../core/engine/operation";
import { getMachines, isVoter, SIDES, type Machine } from "../cluster";
import type { Configuration } from "./configuration";
import type { CommandResult } from "./driver";
import { hasFault, hasNetworkFault } from "./events";
import type { Violation } from "./ledger";
import type { ModelDriver } from "./model-driver";
import { describeOutage, summarizeError } from "./properties";
import type { Command } from "./sequence";
import { listDeclaredServers } from "./truth";

const MAX_COMMANDS = 3;

/** The edits that errors advise. The product gives its advice only as text. Without a match, the operator tries again. */
const ADVICE: readonly (readonly [RegExp, string])[] = [
  [/acceptForeignClients/, "acceptForeignClients=true"],
  [/\[consumer-removed\]/, "consumer=true"],
  [/\[consumer-after-finalize\]/, "consumer=false"],
  [/Set (it|hosts) back|\[member-undeclared\]/, "revert=applied"],
  [/Put source back/, "source=true"],
];

interface Stack {
  readonly driver: ModelDriver;
  readonly configuration: Configuration;
  readonly state: string;
  perform(command: Command): Promise<CommandResult>;
}

export async function findWayOut(stack: Stack, goal: string | undefined): Promise<Violation | undefined> {
  const { driver } = stack;
  // Only a backup helps then.
  if (driver.ledger.hasLostMajority) return undefined;
  await stopFaults(stack);
  const isServing = () => describeOutage(driver) === undefined;
  const stuck = isServing() ? undefined : await followAdvice(stack, "end the outage", [], isServing);
  if (stuck) return stuck;

  const reach = (title: string, side: ActiveSide, edit: string) =>
    followAdvice(
      stack,
      title,
      [edit],
      ({ outcome }) => outcome?.end === "succeeded" && isServing() && driver.ledger.side === side,
    );
  const isFinal = stack.configuration.finalized || stack.state === "finalized";
  if (goal === "roll-back" && !isFinal) {
    await repair(stack, listServers(stack, "source"));
    // A target that was never used is not being left, and a stack cannot be completed without it.
    if (!driver.ledger.hasUsedTarget) await repair(stack, listServers(stack, "target"));
    return reach("roll back", "source", "active=source");
  }
  await repair(stack, listServers(stack, "target"));
  if (isFinal || stack.state === "migrated") return reach("finalize", "target", "finalized=true");
  await repair(stack, listServers(stack, "source"));
  return (await reach("migrate", "target", "active=target")) ?? reach("finalize", "target", "finalized=true");
}

async function stopFaults(stack: Stack): Promise<void> {
  const { cluster, ledger } = stack.driver;
  await stack.driver.stopStandby();
  const strays = cluster.servers.filter(
    ({ isEnabledByHand, side }) => isEnabledByHand && side !== ledger.side,
  );
  if (strays.length > 0) await stack.perform({ name: "disable", args: strays.map(({ name }) => name) });
  await repair(stack, [cluster.consumer, ...getMachines(cluster).filter(hasNetworkFault)]);
  const isSourceRetired = stack.state === "migrated" || stack.state === "finalized";
  for (const side of isSourceRetired ? (["target"] as const) : SIDES) {
    const voters = listServers(stack, side).filter(isVoter);
    if (voters.filter(hasFault).length >= voters.length / 2) await repair(stack, voters);
  }
}

async function followAdvice(
  stack: Stack,
  title: string,
  edits: readonly string[],
  isReached: (result: CommandResult) => boolean,
): Promise<Violation | undefined> {
  const args = new Set(edits);
  let error = "";
  for (let count = 1; count <= MAX_COMMANDS; count++) {
    const isTooEarly = error.includes("[finalized-too-early]");
    // The goal's edit goes last, so that a revert does not take it back.
    const result = await stack.perform({
      name: "up",
      args: isTooEarly ? ["finalized=false"] : [...args].reverse(),
    });
    if ((!isTooEarly && isReached(result)) || stack.driver.ledger.violation) return undefined;
    error = (result.outcome ?? result.preview)!.error;
    const advised = ADVICE.find(([pattern, edit]) => pattern.test(error) && !args.has(edit));
    // Only a refresh makes `up` look for stopped servers.
    args.add(advised?.[1] ?? "--refresh");
  }
  return {
    property: "a way out",
    summary: `cannot ${title} ${error ? summarizeError(error) : "although up succeeds"}`,
    details: error,
  };
}

function listServers({ driver, configuration }: Stack, side: ActiveSide) {
  return listDeclaredServers(driver.cluster, configuration, side);
}

async function repair(stack: Stack, machines: readonly Machine[]): Promise<void> {
  const names = new Set(machines.filter(hasFault).map(({ name }) => name));
  if (names.size > 0) await stack.perform({ name: "repair", args: [...names] });
}
