/**
 * Builds the driver of a program that reads a connect string from a file, and is controlled with the user's commands. The
 * generic and the Kafka consumer use it. It connects `observe.ts` and `plan.ts` with the steps in `../steps/`.
 */
import { listHostNames } from "../../arguments/hosts";
import { defineProblem, formatHostList, type Problem } from "../../engine/errors";
import { groupBy } from "../../engine/group-by";
import { movesWholeEnsemble } from "../../engine/route";
import { buildStages, type Step } from "../../engine/step";
import type { Program } from "../../host/programs";
import type { ConfigFile } from "../config-files";
import {
  omitListedHosts,
  tolerateDownHosts,
  type ConsumerContext,
  type ConsumerDescription,
  type ConsumerDriver,
  type ConsumerMove,
  type ConsumerSchema,
  type HostContext,
} from "../driver";
import { selectServicePrograms } from "../service";
import { defineEditStep, defineTrialWriteStep } from "../steps/config-file";
import { defineServiceSteps } from "../steps/service";
import type { Health } from "../steps/service-health";
import type { ProgramArgs } from "./args";
import { describeBatches } from "./batches";
import { observeConsumer, type Facts, type KindFacts } from "./observe";
import { listRollingRestartRisks, planRepoint } from "./plan";
import { chooseTreatment, type ProgramMove } from "./treatment";

/** The parts of the driver that differ between kinds of programs. */
interface ProgramKind<Args> {
  listFiles(consumer: Args): ConfigFile[];
  readonly health: Health<Args>;
  /** Additional observations that are specific to this kind. @default none */
  observe?(context: ConsumerContext<Args>): Promise<KindFacts>;
  /** Whether the program needs ZooKeeper to shut down, and must therefore be stopped before the move. @default false */
  readonly needsZooKeeperToStop?: boolean;
}

/** The kinds of the driver's steps are prefixed with the consumer's kind, as in `kafka.edit`. */
export function defineGenericDriver<Args extends ProgramArgs, Schema>(
  schema: Schema & ConsumerSchema<Args>,
  { listFiles, health, observe, needsZooKeeperToStop = false }: ProgramKind<Args>,
): ConsumerDriver<Args, Facts> & { readonly schema: Schema } {
  const { configFiles, trialWrite, edit, planTrialWrite, planEdit } = defineFileSteps<Args>(
    schema,
    listFiles,
  );
  const service = defineServiceSteps<Args>(schema, health);
  const toProgramMove = (move: ConsumerMove<Args, Facts>): ProgramMove => ({ ...move, needsZooKeeperToStop });

  return {
    schema,
    steps: [trialWrite, edit, ...service.kinds],
    configFiles,
    omitHosts: omitListedHosts,
    selectOwn: selectOwnPrograms,
    observe: (context) => observeConsumer(context, listFiles(context.consumer), observe),
    check: (move, healthMatters) => checkMove(toProgramMove(move), move.facts, { healthMatters }),
    describe: (move) => describeImpact(toProgramMove(move)),
    warnOfRestartOutages: (move) => warnOfRestartOutages(toProgramMove(move)),
    planPreflight: (move) =>
      buildStages(
        "prepare",
        planPerHost(move, planTrialWrite),
        planPerHost(move, service.planHealthBeforeMove),
      ),
    planFence(move) {
      const isStopped = chooseTreatment(toProgramMove(move)) === "stopped";
      return buildStages("fence", isStopped ? planPerHost(move, service.planStop) : []);
    },
    planRepoint(move) {
      const stages = planRepoint(toProgramMove(move), {
        edit: (host) => planEdit(move, host),
        checkStillHealthy: (host) => service.planStillHealthy(move, host),
        restart: (hosts, options) => service.planRestart(move, hosts, options),
      });
      return tolerateDownHosts(move, stages);
    },
    planHealthChecks: (move) => planPerHost(move, service.planStillHealthy),
  };
}

/** Defines the steps `KIND.tryEdit` and `KIND.edit`, and the functions that plan them for one host. */
function defineFileSteps<Args extends ProgramArgs>(
  schema: ConsumerSchema<Args>,
  listFiles: (consumer: Args) => ConfigFile[],
) {
  const kind = schema.shape.kind.value;
  const configFiles = async ({ consumer }: HostContext<Args, Facts>) => listFiles(consumer);
  const formatFiles = (consumer: Args) =>
    listFiles(consumer)
      .map(({ path }) => path)
      .join(", ");
  const trialWrite = defineTrialWriteStep(`${kind}.tryEdit`, { schema, configFiles, formatFiles });
  const edit = defineEditStep(`${kind}.edit`, { schema, configFiles, formatFiles });

  function planTrialWrite(move: ConsumerMove<Args, Facts>, host: string): Step {
    return trialWrite.step(move, { id: `try to edit ${move.consumer.name} ${host}`, host, params: {} });
  }

  function planEdit(move: ConsumerMove<Args, Facts>, host: string): Step {
    const id = `edit ${move.consumer.name} ${host}`;
    if (move.consumer.reload === undefined)
      return edit.step(move, { id, host, params: { loads: "atStart" } });
    // A program with a reload command may also watch its files, so treat its edit as the point of no return.
    return edit.step(move, { id, host, params: { loads: "unknown" }, pointOfNoReturn: true });
  }

  return { configFiles, trialWrite, edit, planTrialWrite, planEdit };
}

function planPerHost<Move extends { readonly consumer: ProgramArgs }>(
  move: Move,
  planStep: (move: Move, host: string) => Step,
): Step[] {
  return listHostNames(move.consumer.hosts).map((host) => planStep(move, host));
}

function selectOwnPrograms(programs: readonly Program[], consumer: ProgramArgs): readonly Program[] {
  const isIdentified = (consumer.process ?? consumer.unit ?? consumer.runAs) !== undefined;
  if (isIdentified) return selectServicePrograms(programs, consumer);
  // Claim the processes only if they are all the same program. Otherwise the consumer is ambiguous.
  const distinctPrograms = new Set(programs.map(({ name, user }) => `${name} ${user}`));
  return distinctPrograms.size === 1 ? programs : [];
}

function checkMove(
  move: ProgramMove,
  facts: Facts,
  { healthMatters }: { readonly healthMatters: boolean },
): Problem[] {
  // An obstacle prevents repointing a host. A doubt is a sign of ill health, which refuses only a working consumer.
  const problems = [...facts.obstacles];
  if (healthMatters) problems.push(...facts.doubts);
  // A restart that could lose writes refuses only a migration or a repair of stale files. A rollback, or a repointing
  // for which paused writers are waiting, goes ahead, and its restart step stops when it reaches the risky host.
  if (healthMatters || move.staleHosts) {
    for (const { refusal } of listRollingRestartRisks(move)) {
      if (refusal) problems.push(refusal);
    }
  }
  if (facts.fenceRefusal && chooseTreatment(move) === "stopped") problems.push(facts.fenceRefusal);
  if (!movesWholeEnsemble(move.route)) problems.push(needsWholeEnsembleProblem(move.consumer.name));
  return problems;
}

function describeImpact(move: ProgramMove): ConsumerDescription {
  const treatment = chooseTreatment(move);
  if (treatment === "stopped") return { impact: ["stopped on all hosts while writes are paused"] };
  const isRolling = treatment === "forwarded";
  const state = isRolling ? "is forwarded" : "without ZooKeeper";
  return { impact: [`${state} until it is restarted, ${describeBatches(move.consumer, { isRolling })}`] };
}

function warnOfRestartOutages(move: ProgramMove): string[] {
  return groupBy(listRollingRestartRisks(move), ({ outage }) => outage).map(
    (risks) => `${formatHostList(risks.map(({ host }) => host))}: during each restart, ${risks[0].outage}`,
  );
}

const needsWholeEnsembleProblem = defineProblem("generic-needs-whole-ensemble", (name: string) => ({
  where: `consumers.${name}`,
  message:
    "the migration's strategy copies only some znodes or none, and it is unknown which znodes this program needs.",
  fix: "Use strategy auto, live or snapshot, or take it out of this migration's consumers.",
}));
