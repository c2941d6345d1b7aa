/** The Pulumi lifecycle of `ZooKeeperEnsemble`, which delegates to `operations/install.ts`. */
import { namesOf } from "../arguments/hosts";
import type { Problem } from "../engine/errors";
import { Refusal } from "../engine/errors";
import { describeSteps } from "../engine/plan-text";
import { readArguments } from "../arguments/read";
import { ensembleId } from "../migration/state/args";
import {
  ensureEnsemble,
  isUnsettled,
  readDrift,
  removeEnsemble,
  reviewEnsemble,
} from "../migration/operations/install";
import type { KnownInstallation } from "../migration/operations/lost-data";
import { installFacts } from "../migration/review/summary";
import { formatFacts } from "../report/plan-text";
import { callerOf } from "../migration/session/progress";
import type { EnsembleArgs, WrittenEnsemble } from "../zookeeper/config/args";
import { addressOf, ensembleSchema, serverIds } from "../zookeeper/config/args";
import type { Lifecycle, Properties } from "./lifecycle";
import {
  accepted,
  areSame,
  argumentsOf,
  isReview,
  initError,
  outputs,
  partsOf,
  plainError,
  readArgs,
  readForCheck,
  refused,
  logDrift,
  urnOf,
  withSchemaCheck,
} from "./lifecycle";
import { discoverEnsemble } from "../migration/session/discover";
import { replaceOperatorSettings } from "./operator-settings";
import { completeEnsemble } from "../zookeeper/discovery/complete";
import { ensembleOf } from "../zookeeper/server/ensemble-of";

export const ensemble: Lifecycle = withSchemaCheck({
  async check(olds, news) {
    const read = readForCheck(ensembleSchema, news);
    if ("answer" in read) return read.answer;
    const before =
      Object.keys(olds).length > 0 ? readArguments(ensembleSchema, argumentsOf(olds)) : undefined;
    const old = before && "args" in before ? before.args : undefined;
    const same = old !== undefined && isSameOnHosts(olds, news);
    // After a removal that was killed, Pulumi's state is not up to date. The journal is.
    if (same && !(await isUnsettled(read.args, callerOf(urnOf(news), urnOf(olds)))))
      return accepted(news, { plan: olds["plan"] });
    const args = await discoverEnsemble(read.args).catch(rethrowPlain);
    // If the first installation has failed, all arguments may still be corrected.
    const fixed =
      old && olds["neverRan"] !== true ? checkFixed(await completeInstalled(old, read.args), args) : [];
    if (fixed.length > 0) return refused(news, fixed);
    const review = await reviewEnsemble(args, readInstallation(olds));
    if (review.problems.length > 0) {
      // A rollback must be possible with a broken ensemble.
      return same ? accepted(news, { plan: olds["plan"] }) : refused(news, review.problems);
    }
    if (!review.plan) return accepted(news, { unsettled: same || undefined });
    const { plan, diffs } = review;
    if (isReview(news)) callerOf(urnOf(news)).say(formatFacts(installFacts(args, plan, review)));
    const parts = partsOf({ installs: plan.title, steps: describeSteps(plan), ...diffs });
    return accepted(news, { plan: parts, unsettled: same || undefined });
  },

  async diff(_id, olds, news) {
    return { changes: (await hasWork(olds, news)) || !areSame(argumentsOf(olds), argumentsOf(news)) };
  },

  async create(inputs) {
    const args = await argsOf(inputs);
    const id = ensembleId(args);
    try {
      return { id, outs: await ensure(args, inputs) };
    } catch (error) {
      // After a refusal nothing was changed, so the resource does not exist.
      throw error instanceof Refusal
        ? plainError(error)
        : initError(error, id, { ...inputs, neverRan: true });
    }
  },

  async update(id, olds, news) {
    const { neverRan } = olds;
    try {
      // Only the login changed, so only the state is updated. This must work with a broken ensemble, as a rollback may
      // follow.
      if (!areSame(argumentsOf(olds), argumentsOf(news)) && !(await hasWork(olds, news))) {
        const { connectString, servers, rollbackPlan, timeline, drift } = olds;
        return { outs: outputs({ ...news, connectString, servers, rollbackPlan, timeline, drift }) };
      }
      if (neverRan === true) await removeFailed(replaceOperatorSettings(olds, news), await argsOf(news));
      return {
        outs: await ensure(await argsOf(news), news, olds),
      };
    } catch (error) {
      throw error instanceof Refusal ? plainError(error) : initError(error, id, { ...news, neverRan });
    }
  },

  async read(id, props) {
    const drift = await readDrift(await argsOf(props), readInstallation(props));
    logDrift(props, drift);
    return { id, props: { ...props, drift } };
  },

  async delete(_id, props) {
    try {
      await removeEnsemble(await argsOf(props), callerOf(urnOf(props)));
    } catch (error) {
      throw plainError(error);
    }
  },
});

function argsOf(properties: Properties): Promise<EnsembleArgs> {
  return discoverEnsemble(readArgs(ensembleSchema, properties)).catch(rethrowPlain);
}

/**
 * Whether the arguments differ only in the operator's own settings. `files` is compared, since its content may differ.
 */
function isSameOnHosts(olds: Properties, news: Properties): boolean {
  const [old, wanted] = [{ ...replaceOperatorSettings(olds, news), files: olds["files"] }, news].map(
    (properties) => readArguments(ensembleSchema, argumentsOf(properties)),
  );
  return (
    old !== undefined &&
    wanted !== undefined &&
    "args" in old &&
    "args" in wanted &&
    areSame(old.args, wanted.args)
  );
}

/** Returns whether an update has anything to do on the hosts. */
async function hasWork(olds: Properties, news: Properties): Promise<boolean> {
  if (!isSameOnHosts(olds, news) || olds["incomplete"] === true || news["unsettled"] === true) return true;
  return hasDrifted(olds) && reviewRepair(olds, news);
}

/** Completes the stored arguments through the current login, since the stored one may be another operator's. */
async function completeInstalled(old: WrittenEnsemble, wanted: WrittenEnsemble): Promise<EnsembleArgs> {
  return completeEnsemble(old, await discoverEnsemble({ ...wanted, service: undefined }));
}

function readInstallation(olds: Properties): KnownInstallation {
  return { wasInstalled: Object.keys(olds).length > 0 && olds["neverRan"] !== true };
}

function hasDrifted({ drift }: Properties): boolean {
  return Array.isArray(drift) && drift.length > 0;
}

/**
 * Only `diff` sees the drift that a refresh has found, so the preview of a repair is made here and not in `check`.
 * @returns false if the repair is impossible and a rollback is asked for, which must work with a broken ensemble
 * @throws Refusal if the repair is impossible otherwise
 */
async function reviewRepair(olds: Properties, news: Properties): Promise<boolean> {
  const args = await argsOf(news);
  const review = await reviewEnsemble(args, readInstallation(olds)).catch(rethrowPlain);
  const { plan, problems } = review;
  const { say } = callerOf(urnOf(news));
  if (plan) say(formatFacts(installFacts(args, plan, review)));
  else if (news["activeSide"] !== "source") throw plainError(new Refusal(problems));
  else
    for (const { where, found } of problems)
      say(`not repaired, since the source is to be active: ${where}: ${found}`);
  return plan !== undefined;
}

function rethrowPlain(error: unknown): never {
  throw plainError(error);
}

/** Removes a first installation that has failed, if the corrected arguments put the ensemble somewhere else. */
async function removeFailed(olds: Properties, wanted: EnsembleArgs): Promise<void> {
  const failed = await argsOf(olds);
  if (checkFixed(failed, wanted).length > 0) await removeEnsemble(failed, callerOf(urnOf(olds)));
}

async function ensure(args: EnsembleArgs, inputs: Properties, olds: Properties = {}): Promise<Properties> {
  const timeline = await ensureEnsemble(args, callerOf(urnOf(inputs), urnOf(olds)), readInstallation(olds));
  const ids = serverIds(args);
  const { connectString, clientPort } = ensembleOf("target", args);
  return outputs({
    ...inputs,
    connectString,
    servers: Object.fromEntries(
      namesOf(args.hosts).map((name) => [
        name,
        { id: ids.get(name), address: addressOf(args.hosts, name), clientPort },
      ]),
    ),
    rollbackPlan: `stop the servers, remove the release from ${args.installDir}; the data ${args.removeData ? "is removed too" : "stays"}`,
    timeline,
    drift: [],
  });
}

/** Refuses changes to arguments that cannot change once the ensemble is installed. */
function checkFixed(old: EnsembleArgs, wanted: EnsembleArgs): Problem[] {
  const problems: Problem[] = [];
  const hosts = (args: EnsembleArgs) =>
    namesOf(args.hosts)
      .map((name) => `${name}=${addressOf(args.hosts, name)}`)
      .join(", ");
  const ids = (args: EnsembleArgs) => [...serverIds(args)].map(([name, id]) => `${name}=${id}`).join(", ");
  const fix =
    "Create a second ZooKeeperEnsemble on the new hosts, move the data to it with a ZkDataMigration, then remove this one.";
  if (hosts(old) !== hosts(wanted)) {
    problems.push({
      code: "installed-hosts-changed",
      where: "hosts",
      found: hosts(wanted),
      expected: `${hosts(old)}, as installed`,
      fix,
    });
  } else if (ids(old) !== ids(wanted)) {
    problems.push({
      code: "installed-ids-changed",
      where: "myIds",
      found: ids(wanted),
      expected: `${ids(old)}, as installed`,
      fix,
    });
  }
  for (const key of [
    "dataDir",
    "dataLogDir",
    "installDir",
    "clientPort",
    "peerPort",
    "electionPort",
    "runAs",
    "service",
  ] as const) {
    if (old[key] === wanted[key]) continue;
    problems.push({
      code: "installed-argument-changed",
      where: key,
      found: String(wanted[key]),
      expected: `${old[key]}, as installed`,
      fix,
    });
  }
  return problems;
}
