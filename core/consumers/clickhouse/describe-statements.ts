/**
 * Words for the preview what the write pause does to the statements of ClickHouse's clients, from the settings and query logs
 * that `impact.ts` has read. ClickHouse retries ordinary inserts for a while. A statement is *at risk* if it cannot be retried
 * when the server's ZooKeeper session ends. Pure. For example:
 *
 *     brief     inserts are retried, and fail only after 143 s
 *               some statements can fail; system.query_log shows since yesterday: ON CLUSTER (etl). writers.pause must stop them
 *     details   inserts are retried, and fail only after 143 s, if their clients wait as long
 *               these can fail: quorum inserts, …; system.query_log shows since yesterday: ON CLUSTER (etl). writers.pause must …
 */
import { formatHostList } from "../../engine/errors";
import { groupBy } from "../../engine/group-by";
import {
  ASYNC_TIMEOUT_SETTING,
  AT_RISK_CONDITIONS,
  computeRetrySeconds,
  getMaxRetries,
  MAX_RETRIES_SETTING,
  type Impact,
} from "./impact";

/** The same findings twice: as short lines for the terminal, and in full for the plan page. */
export interface Description {
  readonly brief: readonly string[];
  readonly details: readonly string[];
}

/** Each server's retry settings, and the at-risk statements in its query log. */
type ImpactByHost = ReadonlyMap<string, Impact>;

interface WriterOptions {
  /** Whether the user has set `writers.pause`, the commands that stop the writers during the move. */
  readonly hasPauseCommands: boolean;
}

const AT_RISK_KINDS = Object.keys(AT_RISK_CONDITIONS);
const MAX_LISTED_USERS = 3;

export function describeStatements(impacts: ImpactByHost, options: WriterOptions): Description {
  if (impacts.size === 0) return { brief: [], details: [] };
  const inserts = describeInsertRetries([...impacts.values()]);
  const profiles = describeProfilesWithFewerRetries(impacts);
  const atRisk = describeAtRiskStatements(impacts, options);
  return {
    brief: [...inserts.brief, ...profiles, ...atRisk.brief],
    details: [...inserts.details, ...profiles, ...atRisk.details],
  };
}

/** Reports the server that gives up soonest. */
function describeInsertRetries(impacts: readonly Impact[]): Description {
  const retrySeconds = impacts.map((impact) => computeRetrySeconds(impact, getMaxRetries(impact)));
  const seconds = Math.ceil(Math.min(...retrySeconds));
  if (seconds === 0) {
    const line = `inserts fail during the pause, since ${MAX_RETRIES_SETTING} is 0`;
    return { brief: [line], details: [line] };
  }
  const asyncSeconds = Math.min(
    ...impacts.map(({ settings }) => settings.get(ASYNC_TIMEOUT_SETTING) ?? Infinity),
  );
  const asyncLimit = asyncSeconds < seconds ? ` (async: ${asyncSeconds} s)` : "";
  const line = `inserts are retried, and fail only after ${seconds} s${asyncLimit}`;
  return { brief: [line], details: [`${line}, if their clients wait as long`] };
}

/** A profile, user or role may override the number of retries. Servers with the same finding share a line. */
function describeProfilesWithFewerRetries(impacts: ImpactByHost): string[] {
  const lines = new Set<string>();
  for (const [host, impact] of impacts) {
    const { profiles } = impact;
    if (profiles.state !== "known") {
      const reason = profiles.state === "no table" ? "there is none" : profiles.reason;
      lines.add(`other profiles on ${host} are unknown (${reason})`);
      continue;
    }
    const impatientProfiles = profiles.value.filter(({ retries }) => retries < getMaxRetries(impact));
    for (const { name, retries } of impatientProfiles) {
      const fate = retries === 0 ? "fail" : `fail after ${Math.ceil(computeRetrySeconds(impact, retries))} s`;
      lines.add(
        `inserts with the settings of ${name} ${fate}, since ${MAX_RETRIES_SETTING} is ${retries} there`,
      );
    }
  }
  return [...lines];
}

function describeAtRiskStatements(impacts: ImpactByHost, { hasPauseCommands }: WriterOptions): Description {
  const kindsThatCanFail = `these can fail: ${AT_RISK_KINDS.join(", ")}`;
  const findings = [...describeLoggedStatements(impacts), ...describeUnreadableLogs(impacts)];
  if (findings.length > 0) {
    const advice = hasPauseCommands
      ? "writers.pause must stop them"
      : "Stop them with writers.pause, unless their clients retry";
    const warning = `${findings.join("; ")}. ${advice}`;
    return { brief: [`some statements can fail; ${warning}`], details: [`${kindsThatCanFail}; ${warning}`] };
  }
  const allClear = `${kindsThatCanFail}; system.query_log shows none since yesterday`;
  if (hasPauseCommands) return { brief: [], details: [allClear] };
  return { brief: ["no writers.pause is needed"], details: [`${allClear}, so no writers.pause is needed`] };
}

/** Returns one finding with every kind of at-risk statement that any server has logged, or no finding. */
function describeLoggedStatements(impacts: ImpactByHost): string[] {
  const logs = [...impacts.values()].flatMap(({ atRisk }) =>
    atRisk.state === "known" ? [atRisk.value] : [],
  );
  const loggedKinds: string[] = [];
  for (const kind of AT_RISK_KINDS) {
    if (!logs.some((log) => log.has(kind))) continue;
    const users = new Set(logs.flatMap((log) => log.get(kind) ?? []));
    loggedKinds.push(formatKindWithUsers(kind, [...users]));
  }
  return loggedKinds.length > 0 ? [`system.query_log shows since yesterday: ${loggedKinds.join(", ")}`] : [];
}

/** For example, `quorum inserts (etl, web)`. */
function formatKindWithUsers(kind: string, users: readonly string[]): string {
  if (users.length === 0) return kind;
  const ellipsis = users.length > MAX_LISTED_USERS ? ", …" : "";
  return `${kind} (${users.slice(0, MAX_LISTED_USERS).join(", ")}${ellipsis})`;
}

/** A log that cannot be read may hide at-risk statements. Returns one finding for each cause. */
function describeUnreadableLogs(impacts: ImpactByHost): string[] {
  const failures = [...impacts]
    .map(([host, { atRisk }]) => ({ host, ...atRisk }))
    .filter((log) => log.state !== "known");
  const sameCause = groupBy(failures, (log) => (log.state === "unreadable" ? log.reason : log.state));
  return sameCause.map((group) => {
    const [log] = group;
    const hosts = formatHostList(group.map(({ host }) => host));
    if (log.state === "no table") return `no system.query_log on ${hosts}`;
    return `system.query_log cannot be read on ${hosts} (${log.reason})`;
  });
}
