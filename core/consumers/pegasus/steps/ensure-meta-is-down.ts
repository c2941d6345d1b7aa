/**
 * The first step of repointing a Pegasus cluster whose meta servers ("metas") a move has stopped: ensures that one meta
 * is still stopped. A meta that has been started since may have written metadata that the move's copy lacks.
 *
 * Such a start has two usual causes. The host may have rebooted. Or the host has _auto-restarted_ the meta, which it does
 * for the primary if this program falls silent (`../meta-service.ts`). An auto-restart leaves a copy of config.ini behind,
 * its _trace_. The meta may have used either ensemble, because an interrupted repointing may have edited that file.
 *
 * 1. `observe` detects a start: the meta runs, or there is a trace.
 * 2. `apply` adds the ensembles that the meta may have used to the list of _unexpected starts_, a file on the host.
 * 3. `apply` stops the meta, which also erases the trace.
 * 4. The step's result is that list, from which `copy-again.ts` learns whose writes it has to copy.
 */
import { z } from "zod";
import type { Step } from "../../../engine/step";
import {
  readUnexpectedStarts,
  recordUnexpectedStart,
  type StoppedConsumerServer,
} from "../../../journal/unexpected-starts";
import { nameParam } from "../../../zookeeper/steps/definition/define-step";
import { readZooKeeperSettings } from "../config";
import type { MetaFacts, PegasusMove } from "../facts";
import { observeLoadedConfig } from "../loaded-config";
import { observeStoppedAndBlockRestart, readAutoRestartHostsList, stopService } from "../meta-service";
import { namesDestination, toRepointing } from "../repointing";
import { observeUptime } from "../running-metas";
import { getStepMetaServer, type Context } from "./context";
import { definePegasusStep } from "./define";
import { formatAutoRestartNote, metaParams, toMetaParams } from "./params";

const params = metaParams.extend({
  /** The id of the move that stopped the meta. */
  since: nameParam.optional(),
});
type DownContext = Context<typeof params>;

/** Empty if the meta was not started since the move stopped it. */
const result = z.object({
  /** The `hosts_list` (Pegasus's connect string) of each ensemble that the meta has used. */
  ranOn: z.array(z.string()).optional(),
  /** Whether the meta's writes on those ensembles have been copied or deliberately discarded. */
  settled: z.boolean().optional(),
  /** For how long an auto-restarted primary had run. The report subtracts this from the clients' pause (`../pause.ts`). */
  servedSeconds: z.number().optional(),
});

/** @param options `staysDownUntil`: the id of the step before which the meta must not run */
export function ensureMetaIsDownStep(
  pegasus: PegasusMove,
  meta: MetaFacts,
  { staysDownUntil, autoRestarts }: { readonly staysDownUntil: string; readonly autoRestarts: boolean },
): Step {
  return ensureMetaIsDown.step(pegasus, {
    id: getMetaDownStepId(meta.name),
    host: meta.name,
    params: { ...toMetaParams(pegasus, { autoRestarts }), since: pegasus.facts.stoppingMoveId },
    holdsUntil: staysDownUntil,
  });
}

export function getMetaDownStepId(meta: string): string {
  return `meta ${meta} is down`;
}

export const ensureMetaIsDown = definePegasusStep({
  kind: "pg.ensureStopped",
  role: "fence",
  params,
  result,
  describe: ({ consumer, params }) => ({
    action: `make sure that it is stopped: ${consumer.stop}${formatAutoRestartNote(params)}`,
  }),
  async observe(context) {
    const meta = getStepMetaServer(context);
    // A pending auto-restart is blocked, because it could otherwise start the meta just after this observation.
    const stopped = await observeStoppedAndBlockRestart(meta);
    if (!stopped.done) return stopped;
    // The meta may have been auto-restarted, and have exited again. Its trace shows that, and `apply` must then still run.
    const hostsListAtAutoRestart = await readAutoRestartHostsList(meta);
    if (hostsListAtAutoRestart !== undefined)
      return { done: false, found: `it has run with hosts_list ${hostsListAtAutoRestart}` };
    return { ...stopped, result: await readRecordedStarts(context) };
  },
  async apply(context) {
    const meta = getStepMetaServer(context);
    for (const hostsList of await findUsedHostsLists(context))
      await recordUnexpectedStart(context.runtime, toStoppedServer(context), hostsList);
    const servedSeconds = meta.args.autoRestarts ? await observeUptime(meta.host, meta.args.port) : undefined;
    // This also erases the trace of an auto-restart, which is why the starts are recorded first. `observe` then passes.
    await stopService(meta);
    return { ...(await readRecordedStarts(context)), servedSeconds };
  },
});

/** Returns the `hosts_list` of each ensemble that the meta may have used. A duplicate is recorded only once. */
async function findUsedHostsLists(context: DownContext): Promise<string[]> {
  const hostsLists = await findLoadedHostsLists(context);
  return Promise.all(hostsLists.map((hostsList) => normalizeHostsList(context, hostsList)));
}

async function findLoadedHostsLists(context: DownContext): Promise<string[]> {
  const meta = getStepMetaServer(context);
  const repointing = toRepointing(context);
  const [runningProcess, hostsListInTrace] = await Promise.all([
    observeLoadedConfig(meta.host, meta.args.port, repointing),
    readAutoRestartHostsList(meta),
  ]);

  // The latest start shows in the process or, if that has exited, in the trace. Without either there has still been a start,
  // because `apply` runs only after `observe` has found one. The current file is then the best evidence.
  const ofLatestStart =
    runningProcess?.hostsList ?? hostsListInTrace ?? (await readHostsListFromFile(context));
  const hostsLists = [ofLatestStart];

  // An auto-restart need not be the latest start, since a reboot may have followed it.
  if (hostsListInTrace !== undefined) hostsLists.push(hostsListInTrace);

  // If the process is connected to neither ensemble, and its file was edited after its start, then nothing shows which list
  // it has loaded. It may have been the old ensemble's.
  const mayHaveLoadedOldList = runningProcess !== undefined && !runningProcess.isCertain;
  if (mayHaveLoadedOldList) hostsLists.push(repointing.originServers);
  return hostsLists;
}

async function readHostsListFromFile({ host, consumer }: DownContext): Promise<string> {
  const config = await host.readFile(consumer.configPath);
  return config ? readZooKeeperSettings(config).hostsList : "unknown";
}

/**
 * In a rollback, the file may name the destination by the user's own host names. `copy-again.ts` resolves no names, so
 * such a list is replaced with the destination's connect string.
 */
async function normalizeHostsList(context: DownContext, hostsList: string): Promise<string> {
  const repointing = toRepointing(context);
  const isDestination = await namesDestination(hostsList, repointing, context);
  return isDestination ? repointing.destinationServers : hostsList;
}

/** The result comes from the list on the host, so that it includes the starts that interrupted runs have found. */
async function readRecordedStarts(context: DownContext): Promise<z.output<typeof result>> {
  const starts = await readUnexpectedStarts(context.runtime, toStoppedServer(context));
  return starts ? { ranOn: [...starts.ensembles], settled: starts.isSettled } : {};
}

function toStoppedServer({ host, consumer, params }: DownContext): StoppedConsumerServer {
  return { host: host.name, consumer: consumer.name, stoppedByMove: params.since };
}
