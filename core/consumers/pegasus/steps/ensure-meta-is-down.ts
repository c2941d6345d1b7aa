/**
 * Makes sure that a meta is stopped. Its host may have started it since the fence, with whatever its file says: at a
 * boot, or because this program was silent. We record which ensemble it used before we stop it, so that what it wrote
 * there can be copied.
 */
import { z } from "zod";
import type { Step } from "../../../engine/step";
import {
  readUnexpectedStarts,
  recordUnexpectedStart,
  type StoppedConsumerServer,
} from "../../../journal/unexpected-starts";
import { nameParam } from "../../../zookeeper/steps/definition/define-step";
import { readSettings } from "../config";
import { joinedEnsemble, namesEnsemble } from "../joined-ensemble";
import { observeLoaded } from "../loaded";
import { COMES_BACK, keepStopped, readCameBackWith, stopService } from "../meta-service";
import type { MetaFacts, Pegasus } from "../observe";
import { definePegasusStep, clusterOf, metaOf, metaParams, type Context } from "./define";

/** `since` is the id of the move that stopped it. */
const params = metaParams.extend({ since: nameParam.optional() });

/** Empty if the meta was not started since the fence. */
const result = z.object({
  /** `hosts_list` of each ensemble that it has used. */
  ranOn: z.array(z.string()).optional(),
  /** Whether what it wrote there was copied, or given up. */
  settled: z.boolean().optional(),
});

/** @param options `until`: id of the step before which it must not run; `comesBack`: see {@link MetaService} */
export function ensureMetaIsDownStep(
  pegasus: Pegasus,
  meta: MetaFacts,
  { until, comesBack }: { readonly until: string; readonly comesBack: boolean },
): Step {
  return ensureMetaIsDown.step(pegasus, {
    id: downId(meta.name),
    host: meta.name,
    params: { ...clusterOf(pegasus), comesBack, since: pegasus.facts.fencedBy },
    holdsUntil: until,
  });
}

export function downId(meta: string): string {
  return `meta ${meta} is down`;
}

export const ensureMetaIsDown = definePegasusStep({
  kind: "pg.ensureStopped",
  role: "fence",
  params,
  result,
  describe: ({ consumer, params: { comesBack } }) => ({
    action: `make sure that it is stopped: ${consumer.stop}${comesBack ? `; ${COMES_BACK}` : ""}`,
  }),
  async observe(context) {
    const down = await keepStopped(metaOf(context));
    if (!down.done) return down;
    const cameBack = await readCameBackWith(metaOf(context));
    if (cameBack !== undefined) return { done: false, found: `it has run with hosts_list ${cameBack}` };
    return { ...down, result: await startsOf(context) };
  },
  async apply(context) {
    for (const on of await ensemblesUsed(context))
      await recordUnexpectedStart(context.runtime, serverOf(context), on);
    await stopService(metaOf(context));
    return startsOf(context);
  },
});

/** The ensemble that is joined is always given by its servers' addresses. */
async function ensemblesUsed(context: Context<typeof params>): Promise<string[]> {
  const { host } = context;
  const args = { ...metaOf(context).args, ...joinedEnsemble(context) };
  const [loaded, cameBack] = await Promise.all([
    observeLoaded(host, args),
    readCameBackWith(metaOf(context)),
  ]);
  const lists = [
    loaded?.hostsList ?? cameBack ?? (await listInFile(context)),
    ...(cameBack === undefined ? [] : [cameBack]),
    // It may have loaded its file before our edit.
    ...(loaded?.isCertain === false ? [args.left] : []),
  ];
  return Promise.all(
    lists.map(async (list) => ((await namesEnsemble(list, args, context)) ? args.servers : list)),
  );
}

/** For a meta that has ended since we saw it run. */
async function listInFile({ host, consumer }: Context<typeof params>): Promise<string> {
  const config = await host.readFile(consumer.configPath);
  return config ? readSettings(config).hostsList : "unknown";
}

async function startsOf(context: Context<typeof params>): Promise<z.output<typeof result>> {
  const starts = await readUnexpectedStarts(context.runtime, serverOf(context));
  return starts ? { ranOn: starts.on, settled: starts.settled } : {};
}

function serverOf({ host, consumer, params: { since } }: Context<typeof params>): StoppedConsumerServer {
  return { host: host.name, consumer: consumer.name, since };
}
