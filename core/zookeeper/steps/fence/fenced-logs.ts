/**
 * Verifies, for a move by snapshot, that the donor's log holds every write that the frozen ensemble acknowledged.
 *
 * A leader does not need its own log for a quorum. If its disk stalls, the followers alone acknowledge writes, and a
 * leader that has lost its followers no longer reports a zxid. Only the logs of the other frozen voters show such writes.
 */
import { z } from "zod";
import { runUntilEnough } from "../../../engine/enough";
import { defineProblem, Refusal } from "../../../engine/errors";
import { formatZxid } from "../../protocol/files/file-name";
import { listServerNames, type EnsemblePair } from "../../server/ensemble";
import { readLastLoggedZxid } from "../../server/last-logged";
import type { StepContextFor } from "../definition/define-step";
import type { MoveFacts } from "../definition/move";
import { getArmedFence } from "./arm";
import { freeze } from "./freeze";

export const fencedLogsParams = z.object({
  /**
   * Set if the donor is not the leader, and was chosen for having the most advanced usable files. With `lossAccepted`,
   * the user has accepted losing the writes that the donor lacks.
   */
  chosenByFiles: z.enum(["complete", "lossAccepted"]).optional(),
});

type Context = Pick<
  StepContextFor<typeof fencedLogsParams, EnsemblePair>,
  "from" | "params" | "result" | "resultIfAny"
> & { readonly params: { readonly donor: string } };

/** How long the remaining servers may take once enough have answered. Writes are paused during this time. */
const STRAGGLER_TIMEOUT_MS = 500;

export function toFencedLogsParams({
  donorLeads,
  mayLackWrites,
}: MoveFacts): z.output<typeof fencedLogsParams> {
  return donorLeads ? {} : { chosenByFiles: mayLackWrites ? "lossAccepted" : "complete" };
}

/**
 * Runs `copy`, and meanwhile reads the end of the other frozen servers' logs.
 *
 * @param copy copies the rest of the donor's log, and returns its last zxid as `lastZxid`
 * @returns also `drained`, the servers whose logs hold nothing that was not copied. Only these may be pinned.
 * @throws Refusal if an acknowledged write may be missing from the donor's log
 */
export async function withFencedLogsCheck<Copied extends { readonly lastZxid: bigint }>(
  context: Context,
  copy: () => Promise<Copied>,
): Promise<Copied & { readonly drained: readonly string[] }> {
  const { from, params } = context;
  const { frozen } = context.result(freeze);
  if (params.chosenByFiles === "lossAccepted") return { ...(await copy()), drained: frozen };
  const fence = getArmedFence(from, context);
  const isEnough = (others: readonly string[]) => fence.isEnough([params.donor, ...others]);
  const [copied, { results }] = await Promise.all([
    copy(),
    runUntilEnough(
      frozen.filter((name) => name !== params.donor),
      (name) => readLastLoggedZxid(from.server(name)),
      { isEnough, graceMs: STRAGGLER_TIMEOUT_MS },
    ),
  ]);

  const { lastZxid } = copied;
  const isVoter = (name: string) => !from.server(name).observer;
  // An empty log counts as unreadable, because that server may have lost its files.
  const ends = [...results].flatMap(([name, zxid]) =>
    zxid === undefined || (zxid === 0n && lastZxid > 0n && isVoter(name)) ? [] : [[name, zxid] as const],
  );
  const ahead = ends.filter(([name, zxid]) => zxid > lastZxid && isVoter(name));
  const covered = ends.filter((end) => !ahead.includes(end)).map(([name]) => name);
  // Refuse if a server is ahead of the donor, except in a rollback from a broken ensemble when those servers are a
  // minority: their files may be damaged, and they must not block the rollback.
  if (ahead.length > 0 && (!isEnough(covered) || !params.chosenByFiles))
    throw new Refusal([donorBehindProblem(params.donor, lastZxid, ahead)]);
  const drained = [params.donor, ...covered];
  if (isEnough(covered)) return { ...copied, drained };
  const unread = listServerNames(from.voters).filter((name) => !drained.includes(name));
  throw new Refusal([logsUnreadableProblem(unread, params.donor)]);
}

const donorBehindProblem = defineProblem(
  "donor-log-behind",
  (donor: string, lastZxid: bigint, ahead: readonly (readonly [string, bigint])[]) => ({
    where: donor,
    message:
      `its log ends at ${formatZxid(lastZxid)}, while ` +
      `${ahead.map(([name, zxid]) => `${name} logged up to ${formatZxid(zxid)}`).join(" and ")}. ` +
      "Clients may have seen those transactions succeed.",
    fix: `Check whether the log disk of ${donor} is slow or full, and run the same command again.`,
  }),
);

const logsUnreadableProblem = defineProblem(
  "fenced-logs-unreadable",
  (servers: readonly string[], donor: string) => ({
    where: servers.join(", "),
    message:
      "there is no readable transaction log on these servers, which form a quorum. " +
      `Without one, it cannot be proved that ${donor} has every acknowledged write.`,
    fix: "Make these hosts reachable, check their dataLogDir, and run the same command again.",
  }),
);
