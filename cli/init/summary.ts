/** Explains what `init` has found and chosen: as comments in the stack file, and as a summary in the terminal. */
import { formatProblems } from "../../core/engine/errors";
import { describeLayout } from "./choose-target";
import type { Machine } from "./machines";
import type { Source } from "./source";
import type { StackDraft } from "./stack-values";

const MAX_PRINTED_CLIENTS = 10;

const ACTIVE_COMMENT =
  "pulumi up moves the data to this side. Set it to source to roll back, and commit every change.";

const OTHER_CLIENTS_HEADING =
  "Other clients. They are forwarded where possible. Repoint each before finalized, or add it as a consumer of kind: generic:";

/** Returns the comment lines above each key of the stack file. */
export function buildStackComments({ source, target, move }: StackDraft): Record<string, readonly string[]> {
  return {
    active: [ACTIVE_COMMENT],
    source: [
      `${formatVersion(source)}. Every preview finds these again, so they need not be written:`,
      describeLayout(source.discovered),
    ],
    target: target.notes,
    consumers: [...move.proposal.notes, ...formatOtherClients(source.otherClients)],
  };
}

export function formatSummary(
  { source, target, move }: StackDraft,
  consumerNames: readonly string[],
): string[] {
  const lostNames = Object.keys(source.lost);
  const lostSuffix = lostNames.length > 0 ? `; lost: ${lostNames.join(", ")}` : "";
  const lines = [
    `Source: ${formatVersion(source)} on ${formatNames(source.machines)}${lostSuffix}`,
    `Target: ZooKeeper ${target.args.version} on ${formatNames(target.machines)}`,
  ];
  for (const { name, host } of target.machines) {
    if (host.address !== undefined) lines.push(`- ${name} serves at ${host.address}`);
  }
  lines.push(...target.notes.map(toListItem));

  lines.push(`Consumers: ${consumerNames.join(", ") || "none"}`, ...move.proposal.notes);
  lines.push(...formatOtherClients(source.otherClients.slice(0, MAX_PRINTED_CLIENTS)));
  const omittedCount = source.otherClients.length - MAX_PRINTED_CLIENTS;
  if (omittedCount > 0) lines.push(`- and ${omittedCount} more, which the file lists`);
  lines.push(...formatProblems(source.unasked).map((line) => `Not declared: ${line}`));

  if (target.problems.length > 0)
    lines.push("To do before the preview:", ...formatProblems(target.problems).map(toListItem));
  return lines;
}

function formatVersion({ version }: Source): string {
  return `ZooKeeper ${version ?? "without a leader"}`;
}

function formatOtherClients(clients: readonly string[]): string[] {
  return clients.length === 0 ? [] : [OTHER_CLIENTS_HEADING, ...clients.map(toListItem)];
}

function formatNames(machines: readonly Machine[]): string {
  return machines.map(({ name }) => name).join(", ");
}

function toListItem(text: string): string {
  return `- ${text}`;
}
