/**
 * Compares the declared hosts with the ensemble's actual voters and observers. An undeclared member is never stopped,
 * and its clients are not seen. If undeclared members form a quorum, they keep accepting writes after the move.
 *
 * No single source of membership suffices: configuration files may disagree or have been edited since the start, `conf`
 * and `mntr` may be disabled, and the leader's connections show only running members. So all of them are used. A *view* is
 * the list of `server.N` lines in one server's configuration file, or in its answer to `conf`.
 */
import { defineProblem, type Problem } from "../../../engine/errors";
import { groupBy } from "../../../engine/group-by";
import type { ActiveSide } from "../../../engine/operation";
import { advise, OR, restore } from "../../../engine/remedy";
import { checkUnlessDown } from "../../../host/reachable";
import type { Member as ServerLine } from "../../../zookeeper/config/members";
import type { EnsembleFacts, ServerFacts } from "../../../zookeeper/observation/observe";
import type { Ensemble } from "../../../zookeeper/server/ensemble";
import { describeUndeclaredPeers } from "./leader-peers";
import { matchViews, type MatchedView } from "./match-members";
import {
  observeDeclaredHosts,
  readMembershipViews,
  type DeclaredHost,
  type DeclaredMember,
} from "./membership-views";

interface MemberCheckOptions {
  /** Accepts declared hosts that are not members, because they may be about to join. @default false */
  readonly onlyUndeclared?: boolean;
}

/** Stopped servers are ignored, so a fully stopped ensemble passes. */
export async function checkMembers(
  ensemble: Ensemble,
  facts: EnsembleFacts,
  { onlyUndeclared = false }: MemberCheckOptions = {},
): Promise<Problem[]> {
  if (!facts.servers.some(runsAsMember)) return [];
  const { side } = ensemble;

  // The arguments declare the ensemble's `hosts`, and perhaps `lost` members, of which only the address is known.
  const hosts = await observeDeclaredHosts(ensemble, facts);
  const lost = ensemble.lost.map((server) => ({ server, addresses: new Set([server.address]) }));
  const declared = [...hosts, ...lost];

  // 1. Every line in every running server's view must refer to a declared member.
  const runningHosts = hosts.filter(runsAsMember);
  const views = matchViews(await readMembershipViews(runningHosts), declared);
  const undeclared = checkLinesDeclared(views, side);
  if (undeclared.length > 0) return undeclared;

  // 2. The leader must have no other peers.
  const problems: Problem[] = [];
  const leader = runningHosts.find(({ server }) => server.name === facts.leader?.name);
  if (leader) {
    const check = checkLeaderPeersDeclared(leader, declared);
    problems.push(...(await checkUnlessDown(leader.server.host, "the leader's followers", check)));
  }

  // 3. Conversely, the views must have a line for every declared host.
  if (!onlyUndeclared) problems.push(...hosts.flatMap((host) => checkHostListed(host, views, side)));
  return problems;
}

/**
 * Whether the server runs as a member of an ensemble. A standalone server does not, even if it has a `server.N` line.
 */
function runsAsMember({ seen }: ServerFacts): boolean {
  const isAlone = seen?.answer.kind === "serving" && seen.answer.mode === "standalone";
  return seen?.config.state === "known" && !isAlone;
}

/** Reports each undeclared server id once, with the first view that has it. */
function checkLinesDeclared(views: readonly MatchedView[], side: ActiveSide): Problem[] {
  const findings: { readonly serverLine: ServerLine; readonly where: string }[] = [];
  for (const { where, unmatchedLines, unlistedMembers } of views) {
    // An unreachable host cannot tell its addresses, so a line that matches no member may be that host under another
    // address. Each unreachable host without a line therefore excuses one such line.
    const excusedCount = unlistedMembers.filter(({ seen }) => !seen).length;
    if (unmatchedLines.length <= excusedCount) continue;
    findings.push(...unmatchedLines.map((serverLine) => ({ serverLine, where })));
  }
  return groupBy(findings, ({ serverLine }) => serverLine.id).map(([{ where, serverLine }]) =>
    undeclaredMemberProblem(where, `${serverLine.line} is a member that is not in ${side}.hosts`, side),
  );
}

async function checkLeaderPeersDeclared(
  leader: DeclaredHost,
  declared: readonly DeclaredMember[],
): Promise<Problem[]> {
  const finding = await describeUndeclaredPeers(leader, declared);
  if (finding === undefined) return [];
  return [undeclaredMemberProblem(leader.server.name, finding, leader.server.ensemble.side)];
}

/** Reports the first view that lacks the host. An unreachable host is skipped, because its id and addresses are unknown. */
function checkHostListed(host: DeclaredHost, views: readonly MatchedView[], side: ActiveSide): Problem[] {
  const { server, seen } = host;
  if (!seen) return [];
  // A voter must appear in every server's configuration, and an observer at least in its own.
  const viewsThatMustList = server.observer ? views.filter(({ owner }) => owner === host) : views;
  const view = viewsThatMustList.find(({ unlistedMembers }) => unlistedMembers.includes(host));
  if (!view) return [];
  const myid = seen.myid === undefined ? "no myid" : `myid ${seen.myid}`;
  return [
    {
      code: "member-not-listed",
      where: view.where,
      message:
        `this configuration has no server.N line for ${server.name} (${server.address}, ${myid}). ` +
        `Every server's configuration must have the members in ${side}.hosts.`,
      fix: `If that host is not a member, take it out of ${side}.hosts. Otherwise, correct that configuration or its myid.`,
    },
  ];
}

const undeclaredMemberProblem = defineProblem(
  "member-undeclared",
  (where: string, finding: string, side: ActiveSide) => ({
    where,
    message: `${finding}. A member or observer outside ${side}.hosts would not be stopped, and its clients would not be seen.`,
    ...advise`Before the move, add it to
      ${restore(`${side}.hosts`)}${side === "source" ? ", or to source.lost if its host is dead" : ""}.
      ${OR}If it is not needed, or the data has moved already: stop it, take it out of every server's configuration, and
      restart them one by one.`,
  }),
);
