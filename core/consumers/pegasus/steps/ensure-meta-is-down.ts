/**
 * Makes sure that a meta is stopped. Its host may have started it since the fence, with whatever its file says: at a
 * boot, or because this program was silent. We record which ensemble it used before we stop it, so that what it wrote
 * there can be copied.
 */
import type { Direction } from "../../driver";
import type { Step } from "../../../engine/step";
import {
  readUnexpectedStarts,
  recordUnexpectedStart,
  type StoppedConsumerServer,
} from "../../../journal/unexpected-starts";
import { defineStep, type Work } from "../../../zookeeper/define-step";
import { readSettings } from "../config";
import { joinedEnsemble, namesEnsemble, type JoinedEnsemble } from "../joined-ensemble";
import { observeLoaded } from "../loaded";
import {
  COMES_BACK,
  disableServer,
  readCameBackWith,
  serviceOf,
  stopService,
  type MetaService,
} from "../meta-service";
import type { MetaFacts, Pegasus } from "../observe";

interface Args extends MetaService, JoinedEnsemble {
  readonly consumer: string;
  /** Id of the move that stopped it. */
  readonly since?: string;
}

/** Empty if the meta was not started since the fence. */
export interface FoundDown {
  /** `hosts_list` of each ensemble that it has used. */
  readonly ranOn?: readonly string[];
  /** Whether what it wrote there was copied, or given up. */
  readonly settled?: boolean;
}

/** @param options `until`: id of the step before which it must not run; `comesBack`: see {@link MetaService} */
export function ensureMetaIsDownStep(
  { desired, facts }: Pegasus,
  meta: MetaFacts,
  options: Direction & { readonly until: string; readonly comesBack: boolean },
): Step {
  return ensureMetaIsDown.step({
    id: downId(meta.name),
    host: meta.name,
    args: {
      ...serviceOf(desired, meta),
      comesBack: options.comesBack,
      consumer: desired.name,
      since: facts.fencedBy,
      ...joinedEnsemble(desired, options),
    },
    says: `make sure that it is stopped: ${desired.stop}${options.comesBack ? `; ${COMES_BACK}` : ""}`,
    holdsUntil: options.until,
  });
}

export function downId(meta: string): string {
  return `meta ${meta} is down`;
}

export const ensureMetaIsDown = defineStep<Args, FoundDown>({
  kind: "pg.down",
  async observe(work) {
    const down = await disableServer(work);
    if (!down.done) return down;
    const cameBack = await readCameBackWith(work);
    if (cameBack !== undefined) return { done: false, found: `it has run with hosts_list ${cameBack}` };
    return { ...down, result: await startsOf(work) };
  },
  async apply(work) {
    for (const on of await ensemblesUsed(work)) await recordUnexpectedStart(work.world, serverOf(work), on);
    await stopService(work);
    return startsOf(work);
  },
});

/** The ensemble that is joined is always given by its servers' addresses. */
async function ensemblesUsed(work: Work<Args>): Promise<string[]> {
  const { args, host } = work;
  const [loaded, cameBack] = await Promise.all([observeLoaded(host, args), readCameBackWith(work)]);
  const lists = [
    loaded?.hostsList ?? cameBack ?? (await listInFile(work)),
    ...(cameBack === undefined ? [] : [cameBack]),
    // It may have loaded its file before our edit.
    ...(loaded?.isCertain === false ? [args.left] : []),
  ];
  return Promise.all(
    lists.map(async (list) => ((await namesEnsemble(list, args, work)) ? args.servers : list)),
  );
}

/** For a meta that has ended since we saw it run. */
async function listInFile({ host, args }: Work<Args>): Promise<string> {
  const config = await host.readFile(args.path);
  return config ? readSettings(config).hostsList : "unknown";
}

async function startsOf(work: Work<Args>): Promise<FoundDown> {
  const starts = await readUnexpectedStarts(work.world, serverOf(work));
  return starts ? { ranOn: starts.on, settled: starts.settled } : {};
}

function serverOf({ args: { consumer, since }, step: { host } }: Work<Args>): StoppedConsumerServer {
  return { host, consumer, since };
}
