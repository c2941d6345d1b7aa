/**
 * Ensures that a meta is stopped. The host may have started the meta since the fence, after a reboot or by
 * auto-restart. The step records which ensemble the meta used before stopping it, so that its writes can be copied.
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
import { isHostsListOfEnsemble, toDestinationEnsemble } from "../destination-ensemble";
import { observeLoadedConfig } from "../loaded-config";
import {
  AUTO_RESTART_NOTE,
  observeStoppedAndBlockRestart,
  observeUptime,
  readAutoRestartHostsList,
  stopService,
} from "../meta-service";
import type { MetaFacts, PegasusMove } from "../observe";
import { definePegasusStep, getStepMetaServer, metaParams, toClusterParams, type Context } from "./define";

/** `since` is the id of the move that stopped the meta. */
const params = metaParams.extend({ since: nameParam.optional() });

/** Empty if the meta was not started since the fence. */
const result = z.object({
  /** The `hosts_list` of each ensemble that the meta has used. */
  ranOn: z.array(z.string()).optional(),
  /** Whether the meta's writes on those ensembles have been copied or deliberately discarded. */
  settled: z.boolean().optional(),
  /** How long the automatically restarted primary had been running when this step stopped it. It does not count as paused. */
  servedSeconds: z.number().optional(),
});

/**
 * @param options `until`: the id of the step before which the meta must not run; `comesBack`: see {@link MetaService}
 */
export function ensureMetaIsDownStep(
  pegasus: PegasusMove,
  meta: MetaFacts,
  { until, comesBack }: { readonly until: string; readonly comesBack: boolean },
): Step {
  return ensureMetaIsDown.step(pegasus, {
    id: getMetaDownStepId(meta.name),
    host: meta.name,
    params: { ...toClusterParams(pegasus), comesBack, since: pegasus.facts.fencedBy },
    holdsUntil: until,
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
  describe: ({ consumer, params: { comesBack } }) => ({
    action: `make sure that it is stopped: ${consumer.stop}${comesBack ? `; ${AUTO_RESTART_NOTE}` : ""}`,
  }),
  async observe(context) {
    const down = await observeStoppedAndBlockRestart(getStepMetaServer(context));
    if (!down.done) return down;
    const cameBack = await readAutoRestartHostsList(getStepMetaServer(context));
    if (cameBack !== undefined) return { done: false, found: `it has run with hosts_list ${cameBack}` };
    return { ...down, result: await readUnexpectedStartResult(context) };
  },
  async apply(context) {
    for (const on of await findUsedEnsembles(context))
      await recordUnexpectedStart(context.runtime, toStoppedServer(context), on);
    const meta = getStepMetaServer(context);
    const servedSeconds = meta.args.comesBack ? await observeUptime(meta) : undefined;
    await stopService(meta);
    return { ...(await readUnexpectedStartResult(context)), servedSeconds };
  },
});

/**
 * Returns each `hosts_list` that the meta may have used. Any list that names the destination is normalized to the
 * destination's connect string.
 */
async function findUsedEnsembles(context: Context<typeof params>): Promise<string[]> {
  const { host } = context;
  const args = { ...getStepMetaServer(context).args, ...toDestinationEnsemble(context) };
  const [loaded, cameBack] = await Promise.all([
    observeLoadedConfig(host, args),
    readAutoRestartHostsList(getStepMetaServer(context)),
  ]);
  const lists = [
    loaded?.hostsList ?? cameBack ?? (await readHostsListFromFile(context)),
    ...(cameBack === undefined ? [] : [cameBack]),
    // If the loaded list is uncertain, also count the abandoned ensemble: the meta may have started before the edit.
    ...(loaded?.isCertain === false ? [args.left] : []),
  ];
  return Promise.all(
    lists.map(async (list) => ((await isHostsListOfEnsemble(list, args, context)) ? args.servers : list)),
  );
}

/** Reads `hosts_list` from config.ini, as a fallback for a meta that has exited and can no longer be inspected. */
async function readHostsListFromFile({ host, consumer }: Context<typeof params>): Promise<string> {
  const config = await host.readFile(consumer.configPath);
  return config ? readZooKeeperSettings(config).hostsList : "unknown";
}

async function readUnexpectedStartResult(context: Context<typeof params>): Promise<z.output<typeof result>> {
  const starts = await readUnexpectedStarts(context.runtime, toStoppedServer(context));
  return starts ? { ranOn: starts.on, settled: starts.settled } : {};
}

function toStoppedServer({
  host,
  consumer,
  params: { since },
}: Context<typeof params>): StoppedConsumerServer {
  return { host: host.name, consumer: consumer.name, since };
}
