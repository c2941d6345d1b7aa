/**
 * Each server of an existing ensemble needs a `start` and a `stop` command. The user can write them in the arguments, and
 * otherwise they are derived from the supervisor that discovery has found on the host. This file refuses an ensemble in which a
 * host has neither, and proposes commands where discovery has seen how zkServer.sh started the servers.
 */
import { listHostNames } from "../../arguments/hosts";
import { defineProblem, Refusal } from "../../engine/errors";
import type { ActiveSide } from "../../engine/operation";
import { getWrittenCommand, type WrittenExisting } from "../config/args";
import type { DiscoveredExisting, UnsupervisedByHost } from "./discovered-values";

const VERBS = ["start", "stop"] as const;
type Verb = (typeof VERBS)[number];

/** Identifies one command of one host. */
interface HostCommand {
  readonly verb: Verb;
  readonly host: string;
}

/** @throws Refusal if a command is not written for a host that has no supervisor */
export function requireCommandsKnown(
  side: ActiveSide,
  written: WrittenExisting,
  { supervisors = {}, unsupervised = {} }: DiscoveredExisting,
): void {
  const missing = listUnwrittenCommands(written).filter(({ host }) => !Object.hasOwn(supervisors, host));
  if (missing.length > 0) throw new Refusal([commandsUnknownProblem(side, missing, unsupervised)]);
}

/** Lists the commands that the user has not written. */
export function listUnwrittenCommands(written: WrittenExisting): HostCommand[] {
  const unwritten: HostCommand[] = [];
  for (const verb of VERBS) {
    for (const host of listHostNames(written.hosts)) {
      if (getWrittenCommand(written[verb], host) === undefined) unwritten.push({ verb, host });
    }
  }
  return unwritten;
}

const commandsUnknownProblem = defineProblem(
  "server-commands-unknown",
  (side: ActiveSide, missing: readonly HostCommand[], unsupervised: UnsupervisedByHost) => {
    const hosts = [...new Set(missing.map(({ host }) => host))];
    const verbs = [...new Set(missing.map(({ verb }) => verb))];
    const proposals = verbs
      .map((verb) => formatProposal(verb, hosts, unsupervised))
      .filter((text) => text !== undefined);
    return {
      where: verbs.map((verb) => `${side}.${verb}`).join(", "),
      message:
        `the command is not set, and cannot be derived, because no systemd unit, supervisor or container runs only ZooKeeper on ${hosts.join(", ")}` +
        formatObstacles(hosts, unsupervised) +
        ". The commands must start and stop a server on its own host, and no other service.",
      fix:
        proposals.length > 0
          ? `These repeat how the servers were started. Check them, and add them to ${side}: ${proposals.join(", ")}.`
          : "Set both, to one command or to one for each host, for example /opt/zookeeper/bin/zkServer.sh start and stop.",
    };
  },
);

/** Formats a remark such as ` (on zk1 it runs in the unit app.service, which also runs nginx (pid 30))`, or nothing. */
function formatObstacles(hosts: readonly string[], unsupervised: UnsupervisedByHost): string {
  const clauses: string[] = [];
  for (const host of hosts) {
    const obstacle = unsupervised[host]?.obstacle;
    if (obstacle !== undefined) clauses.push(`on ${host} it runs in ${obstacle}`);
  }
  return clauses.length > 0 ? ` (${clauses.join("; ")})` : "";
}

/** Formats the proposed commands as an argument, such as `start: "…"`. Undefined unless every host has a proposal. */
function formatProposal(
  verb: Verb,
  hosts: readonly string[],
  unsupervised: UnsupervisedByHost,
): string | undefined {
  const commands: [host: string, command: string][] = [];
  for (const host of hosts) {
    const proposal = unsupervised[host]?.proposal;
    if (!proposal) return undefined;
    commands.push([host, proposal[verb]]);
  }
  return `${verb}: ${JSON.stringify(mergeEqualCommands(commands))}`;
}

/** Returns the value of `source.start` or `source.stop`: one command if all hosts have the same, or else a map. */
export function mergeEqualCommands(
  byHost: readonly (readonly [host: string, command: string])[],
): string | Record<string, string> {
  const [first, ...others] = new Set(byHost.map(([, command]) => command));
  return first !== undefined && others.length === 0 ? first : Object.fromEntries(byHost);
}
