/**
 * Builds the driver of a program that reads a connect string from a file, and is controlled with the user's commands. The drivers
 * of `kind: generic` and `kind: kafka` are built this way, and each supplies only its {@link ProgramTraits}.
 *
 * This file puts the shared parts together: `observe.ts`, `check.ts`, `describe.ts`, `plan.ts`, and the definitions of the steps.
 */
import { listHostNames } from "../../arguments/hosts";
import { buildStages, type Step } from "../../engine/step";
import type { Program } from "../../host/programs";
import type { ConfigFile } from "../config-files";
import { omitListedHosts, type ConsumerDriver, type ConsumerMove, type ConsumerSchema } from "../driver";
import { selectServicePrograms } from "../service";
import { defineServiceSteps } from "../steps/service";
import type { HealthCheck } from "../steps/service-health";
import type { ProgramArgs } from "./args";
import { checkProgramMove } from "./check";
import { describeImpact, describeRestartOutages } from "./describe";
import { defineFileSteps } from "./file-steps";
import { observeConsumer, type Facts, type KindObserver } from "./observe";
import { planRepointStages } from "./plan";
import { chooseTreatment, type ProgramMove } from "./treatment";

/** What differs between the programs. */
interface ProgramTraits<Args> extends KindObserver<Args> {
  listFiles(consumer: Args): ConfigFile[];
  readonly health: HealthCheck<Args>;
  /** Whether the program needs ZooKeeper to shut down. @default false */
  readonly needsZooKeeperToStop?: boolean;
}

/** A driver that keeps the exact type of its schema, from which `../drivers.ts` derives the type of all consumers' arguments. */
export type ProgramDriver<Args extends ProgramArgs, Schema> = ConsumerDriver<Args, Facts> & {
  readonly schema: Schema;
};

export function defineGenericDriver<Args extends ProgramArgs, Schema extends ConsumerSchema<Args>>(
  schema: Schema,
  { listFiles, health, needsZooKeeperToStop = false, ...observer }: ProgramTraits<Args>,
): ProgramDriver<Args, Schema> {
  // Each of these has the `definitions` of some steps, such as `kafka.edit` or `kafka.restart`, and functions that plan them.
  const fileSteps = defineFileSteps<Args>(schema, listFiles);
  const serviceSteps = defineServiceSteps<Args>(schema, health);
  const toProgramMove = (move: ConsumerMove<Args, Facts>): ProgramMove => ({ ...move, needsZooKeeperToStop });

  return {
    schema,
    steps: [...fileSteps.definitions, ...serviceSteps.definitions],
    configFiles: async ({ consumer }) => listFiles(consumer),
    omitHosts: omitListedHosts,
    selectOwn: selectOwnPrograms,
    observe: (context) => observeConsumer(context, listFiles(context.consumer), observer),
    check: (move, healthMatters) => checkProgramMove(toProgramMove(move), move.facts, { healthMatters }),
    describe: (move) => describeImpact(toProgramMove(move)),
    warnOfRestartOutages: (move) => describeRestartOutages(toProgramMove(move)),

    planPreflight(move) {
      const trialWrites = planPerHost(move, fileSteps.planTrialWrite);
      const healthChecks = planPerHost(move, serviceSteps.planHealthBeforeMove);
      return buildStages("prepare", trialWrites, healthChecks);
    },

    planFence(move) {
      if (chooseTreatment(toProgramMove(move)) !== "stopped") return [];
      return buildStages("fence", planPerHost(move, serviceSteps.planStop));
    },

    planStaging(move) {
      const mayReload = move.consumer.reload !== undefined;
      if (!mayReload || chooseTreatment(toProgramMove(move)) !== "cut off") return undefined;
      return planPerHost(move, fileSteps.planStaging);
    },

    planRepoint(move) {
      return planRepointStages(toProgramMove(move), {
        edit: (host) => fileSteps.planEdit(move, host),
        checkStillHealthy: (host) => serviceSteps.planStillHealthy(move, host),
        checkStillConnected: (host) => serviceSteps.planStillConnected(move, host),
        restart: (hosts, options) => serviceSteps.planRestart(move, hosts, options),
      });
    },

    planHealthChecks: (move) => planPerHost(move, serviceSteps.planStillHealthy),
  };
}

/** Selects the consumer's processes among the ZooKeeper clients on one of its hosts. */
function selectOwnPrograms(programs: readonly Program[], consumer: ProgramArgs): readonly Program[] {
  const hasUserIdentifiedProgram = (consumer.process ?? consumer.unit ?? consumer.runAs) !== undefined;
  if (hasUserIdentifiedProgram) return selectServicePrograms(programs, consumer);
  // If all clients on the host are the same program, that must be the consumer. Otherwise we cannot tell, and claim none.
  const distinctPrograms = new Set(programs.map(({ name, user }) => `${name} ${user}`));
  return distinctPrograms.size === 1 ? programs : [];
}

function planPerHost<Move extends { readonly consumer: ProgramArgs }>(
  move: Move,
  planStep: (move: Move, host: string) => Step,
): Step[] {
  return listHostNames(move.consumer.hosts).map((host) => planStep(move, host));
}
