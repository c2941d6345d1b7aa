/** Runs the lists of checks in `passes/` and `rollback-checks.ts`. */
import type { Problem } from "../../engine/errors";
import { gatherInOrder } from "../../engine/errors/combine-failures";
import type { ObservedMigration } from "./facts";

/** A check returns no problems if it passes. */
export type Check<Input = ObservedMigration> = (
  input: Input,
) => readonly Problem[] | Promise<readonly Problem[]>;

/**
 * Runs the checks one at a time, in the listed order, and returns the problems of all. They must not overlap, because
 * some open a temporary listener or add a trial firewall rule, which another check would mistake for the state of the
 * host. Others connect to a server, and another check would mistake that connection for a client.
 */
export async function runChecks<Input>(checks: readonly Check<Input>[], input: Input): Promise<Problem[]> {
  const problems: (readonly Problem[])[] = [];
  for (const check of checks) problems.push(await check(input));
  return problems.flat();
}

/**
 * Combines checks that have none of those side effects into one, which runs them at the same time to save round trips. Their
 * problems and errors keep the listed order.
 */
export function concurrently(...checks: readonly Check[]): Check {
  return async (move) => (await gatherInOrder(checks.map(async (check) => check(move)))).flat();
}
