/**
 * Makes sure that a meta is stopped. Its host may have booted since the fence, and started the meta with whatever its
 * file says. We record which ensemble it used before we stop it, so that what it wrote there can be copied.
 */
import type { Direction } from "../../driver";
import type { Step } from "../../../engine/step";
import {
  readUnexpectedStarts,
  recordUnexpectedStart,
  type StoppedConsumerServer,
} from "../../../journal/unexpected-starts";
import { defineStep, type Work } from "../../../zookeeper/define-step";
import type { HostAccess } from "../../../transports/contract";
import { isFree } from "../../../zookeeper/service/stop-server";
import { askConfig } from "../ask-config";
import { readSettings } from "../config";
import { joinedEnsemble, namesEnsemble, type JoinedEnsemble } from "../joined-ensemble";
import { serviceOf, stopService, type MetaService } from "../meta-service";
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

/** @param options `until`: id of the step before which it must not run */
export function ensureMetaIsDownStep(
  { desired, facts }: Pegasus,
  meta: MetaFacts,
  options: Direction & { readonly until: string },
): Step {
  return ensureMetaIsDown.step({
    id: downId(meta.name),
    host: meta.name,
    args: {
      ...serviceOf(desired, meta),
      consumer: desired.name,
      since: facts.fencedBy,
      ...joinedEnsemble(desired, options),
    },
    says: `make sure that it is stopped: ${desired.stop}`,
    holdsUntil: options.until,
  });
}

export function downId(meta: string): string {
  return `meta ${meta} is down`;
}

export const ensureMetaIsDown = defineStep<Args, FoundDown>({
  kind: "pg.down",
  async observe(work) {
    const down = await isFree({ host: work.host, port: work.args.port });
    return down.done ? { ...down, result: await startsOf(work) } : { done: false, found: down.found };
  },
  async apply(work) {
    const { args, host, world } = work;
    const hostsList = await listLoaded(host, args);
    // The ensemble that is joined is always recorded by its servers' addresses.
    const isJoined = await namesEnsemble(hostsList, args, work);
    await recordUnexpectedStart(world, serverOf(work), isJoined ? args.servers : hostsList);
    await stopService(host, args);
    return startsOf(work);
  },
});

/** A meta that does not answer yet has loaded what its file says. */
async function listLoaded(host: HostAccess, { port, path }: Args): Promise<string> {
  const loaded = await askConfig({ host, port }, "hosts_list");
  if (loaded !== undefined) return loaded;
  const config = await host.readFile(path);
  return config ? readSettings(config).hostsList : "unknown";
}

async function startsOf(work: Work<Args>): Promise<FoundDown> {
  const starts = await readUnexpectedStarts(work.world, serverOf(work));
  return starts ? { ranOn: starts.on, settled: starts.settled } : {};
}

function serverOf({ args: { consumer, since }, step: { host } }: Work<Args>): StoppedConsumerServer {
  return { host, consumer, since };
}
