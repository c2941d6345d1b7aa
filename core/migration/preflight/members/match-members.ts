/**
 * Matches the `server.N` lines that each server knows (its *view*) with the members in the arguments. A line and a member match by
 * the server id and by the address, but either may be unknown or misleading. Pure.
 */
import type { Member as ServerLine } from "../../../zookeeper/config/members";
import type { DeclaredMember, MembershipView } from "./membership-views";

/** A view, with what is left over on both sides after the matching. */
export interface MatchedView extends MembershipView {
  /** The lines that refer to no declared member. */
  readonly unmatchedLines: readonly ServerLine[];
  /** The declared members to which no line refers. */
  readonly unlistedMembers: readonly DeclaredMember[];
}

export function matchViews(
  views: readonly MembershipView[],
  declared: readonly DeclaredMember[],
): MatchedView[] {
  return views.map((view) => {
    const matches = (line: ServerLine, member: DeclaredMember) =>
      refersTo(line, member, { view, allViews: views });
    const isMatched = (line: ServerLine) => declared.some((member) => matches(line, member));
    const isListed = (member: DeclaredMember) => view.lines.some((line) => matches(line, member));
    return {
      ...view,
      unmatchedLines: view.lines.filter((line) => !isMatched(line)),
      unlistedMembers: declared.filter((member) => !isListed(member)),
    };
  });
}

/** @param view the view that has the line */
function refersTo(
  line: ServerLine,
  member: DeclaredMember,
  { view, allViews }: { readonly view: MembershipView; readonly allViews: readonly MembershipView[] },
): boolean {
  const hasSameAddress = hasAnyAddress(line, [...member.addresses]);
  // If the member's id is unknown, the address decides. Otherwise the id must match, and the address must be plausible.
  const myid = member.seen?.myid;
  if (myid === undefined) return hasSameAddress;
  if (myid !== line.id) return false;
  if (hasSameAddress) return true;

  // A server's own line only says where it listens, which may be 0.0.0.0.
  const isOwnLine = view.owner === member;
  if (isOwnLine) return true;

  // Behind NAT, a host does not know the address at which its peers reach it. Trust the line if the server serves, which
  // shows that it has joined an ensemble, and its peers agree on that address.
  return member.seen?.answer.kind === "serving" && doPeersAgreeWith(line, member, allViews);
}

/** Whether all lines that the member's peers have for the same server id share an address with this line. */
function doPeersAgreeWith(
  line: ServerLine,
  member: DeclaredMember,
  allViews: readonly MembershipView[],
): boolean {
  const peerViews = allViews.filter(({ owner }) => owner !== member);
  const linesWithSameId = peerViews.flatMap(({ lines }) => lines).filter(({ id }) => id === line.id);
  return linesWithSameId.every((peerLine) => hasAnyAddress(line, peerLine.hosts));
}

function hasAnyAddress(line: ServerLine, addresses: readonly string[]): boolean {
  return addresses.some((address) => line.hosts.includes(address));
}
