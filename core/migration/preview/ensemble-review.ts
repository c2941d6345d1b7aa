/**
 * Words the preview of an installation, or of a change to a managed ensemble: the files that change, and what that does to the
 * clients. `round-rows.ts` words what happens to the servers. Pure.
 */
import { listHostNames } from "../../arguments/hosts";
import { formatUnifiedDiff } from "../../editors/edit";
import { findLineSecrets } from "../../editors/secrets";
import type { Problem } from "../../engine/errors";
import { listSteps, type Plan } from "../../engine/step";
import type { Row } from "../../report/model";
import type { EnsembleArgs } from "../../zookeeper/config/args";
import { listChangedFiles } from "../../zookeeper/steps/install/drift";
import type { ServerState } from "../../zookeeper/steps/install/observe";
import { tryLogin } from "../../zookeeper/steps/install/try-login";
import { collectEnsembleWarnings } from "../preflight/settings/ensemble-warnings";

/** Unified diffs by `host:path`, with secrets masked. */
type Diffs = Readonly<Record<string, readonly string[]>>;

export interface EnsembleReview {
  /** The plan of the first round. Absent when the change is refused. */
  readonly plan?: Plan;
  readonly problems: readonly Problem[];
  /** The checks of the plan that the preview cannot run. */
  readonly leftToUp?: readonly string[];
  /** The files that will be written, as they are after the last round. */
  readonly diffs: Diffs;
  /** The hosts that get their first installation. Their files are too long for the terminal. */
  readonly newHosts?: readonly string[];
  /** The members that have lost their data, one line each. */
  readonly lostData?: readonly string[];
  /** What a restart on older data loses. Not part of the reviewed plan, because the current zxid keeps changing. */
  readonly olderData?: readonly Row[];
  /** What happens to the servers and the consumers, in order. */
  readonly actions?: readonly Row[];
  readonly warnings?: readonly string[];
}

export function formatInstallRows(
  args: EnsembleArgs,
  { stages }: Pick<Plan, "stages">,
  review: Omit<EnsembleReview, "problems">,
): Row[] {
  const { diffs, newHosts = [], lostData = [], actions = [], warnings = [] } = review;
  const names = listHostNames(args.hosts);
  const isInstallation = names.every((name) => newHosts.includes(name));
  const changeVerb = isInstallation ? "Install" : "Change";
  const verb = stages.length === 0 ? "Keep" : changeVerb;
  const rows: Row[] = [
    [verb, `ZooKeeper ${args.version} on ${names.join(", ")}`],
    ...lostData.map((finding) => ["Data", finding] as const),
    ...groupFileChanges(diffs, newHosts),
    ...actions,
  ];
  if (listSteps({ stages }).some(({ kind }) => kind === tryLogin.kind)) rows.push(LOGIN_TRIAL);
  if (actions.some(([label]) => label === "Restart")) rows.push(formatDisconnectionRow(review));
  rows.push(...(review.olderData ?? []));
  for (const warning of [...collectEnsembleWarnings(args), ...warnings]) rows.push(["Warning", warning]);
  return rows;
}

/** After an upgrade, a file is compared with its counterpart in the release that is replaced. */
export function buildFileDiffs(args: EnsembleArgs, servers: readonly ServerState[]): Diffs {
  const diffs: Record<string, readonly string[]> = {};
  for (const state of servers) {
    for (const { path, content, secret } of listChangedFiles(args, state)) {
      const where = `${state.name}:${path}`;
      const before = state.files.get(path) ?? state.replaced?.files.get(path);
      if (secret) diffs[where] = before === undefined ? ["+(secret)"] : ["-(secret)", "+(secret)"];
      else diffs[where] = formatUnifiedDiff(where, { before: before ?? "", after: content }, findLineSecrets);
    }
  }
  return diffs;
}

const LOGIN_TRIAL: Row = [
  "Login",
  "tried with each server's new files. If that fails, the server gets its previous files back, and no other follows",
];

function formatDisconnectionRow({ olderData = [] }: Pick<EnsembleReview, "olderData">): Row {
  const sessions = olderData.length > 0 ? "all sessions end" : "sessions are kept";
  return [
    "Disconnects",
    `each client up to once per restart; elected leaders step down each time; ${sessions}. ` +
      "Stop any program that exits when disconnected",
  ];
}

/** A removed or added line of a unified diff, such as `+tickTime=3000`, but not the headers `--- path` and `+++ path`. */
const CHANGED_LINE = /^[-+](?![-+]{2} )/;

/** Lists the changed and added lines, merging identical changes on several hosts. */
function groupFileChanges(diffs: Diffs, skippedHosts: readonly string[]): Row[] {
  const hostsByChange = new Map<string, string[]>();
  for (const [where, diff] of Object.entries(diffs)) {
    // Splits `host:path` at its first colon.
    const [host = "", path = ""] = where.split(/:(.*)/s);
    const lines = diff.filter((line) => CHANGED_LINE.test(line));
    if (lines.length === 0 || skippedHosts.includes(host)) continue;
    const change = [path, ...lines].join("\n");
    hostsByChange.getOrInsert(change, []).push(host);
  }
  return [...hostsByChange].map(([change, hosts]) => ["Edit", `${hosts.join(", ")} ${change}`]);
}
