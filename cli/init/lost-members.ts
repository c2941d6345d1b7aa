/**
 * For `init`: if some members of the source do not answer on SSH, offers to declare them lost (`source.lost`), so that
 * the migration leaves them out.
 */
import { shell } from "../../core/engine/commands";
import { defineProblem, MigrationError, Refusal } from "../../core/engine/errors";
import { noSshServerProblem } from "./host-key-checks";
import type { OperatorPrompt } from "./operator";

export interface SilentMember {
  readonly name: string;
  readonly address: string;
  readonly error: MigrationError;
}

/** Whether no SSH server has answered. A host that refuses the login is alive, and is never offered as lost. */
export function isSilentHostError(error: unknown): error is MigrationError {
  if (!(error instanceof MigrationError)) return false;
  return error.failureCause === "unreachable" || error.problems.some(noSshServerProblem.matches);
}

/**
 * @param reachedCount the number of members that have answered
 * @returns the value of `source.lost`
 * @throws MigrationError if the silent members are no minority, or the operator declines
 */
export async function offerLostMembers(
  silent: readonly SilentMember[],
  reachedCount: number,
  operator: Pick<OperatorPrompt, "offerSetting">,
): Promise<Record<string, string>> {
  const [first] = silent;
  if (!first) return {};
  if (silent.length >= reachedCount) throw first.error;
  const addresses = silent.map(({ address }) => address).join();
  const question = `No SSH server answers at ${addresses}. Is that host dead, so that the migration should leave it out?`;
  if (!(await operator.offerSetting("source.lost", addresses, question)))
    throw new Refusal([memberUnreachableProblem(addresses)]);
  return Object.fromEntries(silent.map(({ name, address }) => [name, address]));
}

const memberUnreachableProblem = defineProblem("init-member-unreachable", (addresses: string) => ({
  where: addresses,
  message: "this is a member of the source, but no SSH server answers at its address.",
  fix: `If it needs another port or a jump host, add it to ~/.ssh/config. To migrate without it, run init again with ${shell`--set source.lost=${addresses}`}.`,
}));
