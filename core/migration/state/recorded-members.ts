/** Translates the host names in an earlier move, whose members may have been renamed or replaced since. Pure. */
import type { Plan, Step } from "../../engine/step";
import type { Member } from "../../zookeeper/server/ensemble";

/** @returns undefined if the member has joined after the move */
export function findRecordedName({ members }: Plan, { name, address }: Member): string | undefined {
  if (!members || members[name] === address) return name;
  return Object.keys(members).find((recorded) => members[recorded] === address);
}

/** Gives the steps of a move the current names of their hosts, and drops the steps of former members. */
export function toCurrentHosts(plan: Plan, steps: readonly Step[], current: readonly Member[]): Step[] {
  return steps.flatMap((step) => {
    if (!Object.hasOwn(plan.members ?? {}, step.host)) return step;
    const member = current.find((candidate) => findRecordedName(plan, candidate) === step.host);
    return member ? { ...step, host: member.name } : [];
  });
}

/** @param current the addresses of the same kind of hosts, by their current names */
export function listRenamedMembers(
  { members = {} }: Pick<Plan, "members">,
  current: Readonly<Record<string, string>>,
): { readonly recorded: string; readonly name: string }[] {
  return Object.entries(members).flatMap(([recorded, address]) => {
    const name = Object.keys(current).find(
      (other) => current[other] === address && members[other] !== address,
    );
    return name === undefined || current[recorded] === address ? [] : { recorded, name };
  });
}
