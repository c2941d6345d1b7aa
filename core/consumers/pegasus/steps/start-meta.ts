/**
 * Starts a meta server on the ensemble that is joined. Its process must work with that ensemble (`../loaded.ts`).
 *
 * A meta listens before it has a ZooKeeper session, and ends if it gets none. It answers the shell only once it has one
 * (`meta_service::start`). So it is up when the shell, asked through this meta alone, says which meta leads.
 *
 * If the meta ends while we wait for it (ZooKeeper is out of reach, or there are tables although a recovery expects
 * none), we report this at once, not after the time-out.
 */
import type { Direction } from "../../driver";
import { MigrationError } from "../../../engine/errors";
import type { Observation, Step } from "../../../engine/step";
import { waitFor } from "../../../engine/wait";
import { defineStep, type Work } from "../../../zookeeper/define-step";
import type { World } from "../../../transports/contract";
import { accepts } from "../../../transports/sockets";
import { askSrvr, formatAnswer } from "../../../zookeeper/ask";
import { isFree } from "../../../zookeeper/service/stop-server";
import { joinedEnsemble, namesEnsemble, type JoinedEnsemble } from "../joined-ensemble";
import { observeLoaded, type Loaded } from "../loaded";
import {
  LEAD_TIMEOUT_MS,
  restartService,
  serviceOf,
  startService,
  stopService,
  type MetaService,
} from "../meta-service";
import type { MetaFacts, Pegasus } from "../observe";
import { formatShellFailure } from "../read/answer";
import { CLUSTER_INFO } from "../read/cluster-info";
import type { MetaPort } from "../running";
import { askShell, type ShellPlace } from "../shell";

interface Args extends MetaService, JoinedEnsemble {
  readonly shell: ShellPlace;
  /** Hosts of the ZooKeeper servers that it works with. */
  readonly ensemble: { readonly hosts: readonly string[]; readonly clientPort: number };
  /** What to wait for: that this meta knows which one leads, or that it waits for `recover`. */
  readonly until: "leads" | "waits";
  /** The names that the leading meta may have. A backup may lead instead if its host boots meanwhile. */
  readonly names: readonly string[];
  /** The meta that starts first. */
  readonly behind?: MetaPort;
}

/** A backup waits this long at most for the primary to listen. If that fails to start, the backup has to lead. */
const HEAD_START_MS = 2000;

/** The first meta to start. From then on tables may change on the ensemble that is joined. */
export function startPrimaryStep(pegasus: Pegasus, meta: MetaFacts, direction: Direction): Step {
  return startMeta.step({
    id: startId(meta.name),
    host: meta.name,
    args: argsOf(pegasus, meta, { ...direction, until: "leads" }),
    says: `${pegasus.desired.start}, until it leads`,
    brief: pegasus.desired.start,
    restarts: true,
    startsAgain: true,
    pointOfNoReturn: true,
  });
}

/**
 * Runs beside the start of the primary, right behind it. Replica servers try the metas in turn, and each stopped one
 * costs them seconds of their lease. A backup that runs sends them to the leader at once.
 */
export function startBackupStep(
  pegasus: Pegasus,
  meta: MetaFacts,
  options: Direction & { readonly primary: MetaFacts },
): Step {
  const { name, port } = options.primary;
  return startMeta.step({
    id: startId(meta.name),
    host: meta.name,
    args: { ...argsOf(pegasus, meta, { ...options, until: "leads" }), behind: { name, port } },
    says: `${pegasus.desired.start}, until it knows the leader`,
    brief: pegasus.desired.start,
    restarts: true,
    startsAgain: true,
  });
}

/**
 * Starts the meta that rebuilds the metadata. If it ends while it recovers, the root may be half filled. The run then
 * begins again with an empty root.
 * @param options `recovered`: id of the step that begins once `recover` is done
 */
export function startForRecoveryStep(
  pegasus: Pegasus,
  meta: MetaFacts,
  options: Direction & { readonly recovered: string },
): Step {
  return startMeta.step({
    id: startForRecoveryId(meta.name),
    host: meta.name,
    args: argsOf(pegasus, meta, { ...options, until: "waits" }),
    says: `${pegasus.desired.start}, until it waits for recover`,
    // It has served nobody yet, and must end before its file is put back.
    undo: `stop: ${pegasus.desired.stop}`,
    holdsUntil: options.recovered,
  });
}

export function startId(meta: string): string {
  return `start meta ${meta}`;
}

export function startForRecoveryId(meta: string): string {
  return `start for recovery ${meta}`;
}

function argsOf(
  { desired, facts }: Pegasus,
  meta: MetaFacts,
  { until, ...direction }: Direction & Pick<Args, "until">,
): Args {
  const { servers, clientPort } = direction.to;
  return {
    shell: facts.shell,
    ...serviceOf(desired, meta),
    ...joinedEnsemble(desired, direction),
    ensemble: { hosts: servers.map(({ name }) => name), clientPort },
    until,
    names: facts.metas.flatMap(({ names }) => names),
  };
}

export const startMeta = defineStep<Args>({
  kind: "pg.start",
  observe: (work) => isUp(work, { isOurs: work.applied }),
  async apply(work) {
    const { args, host, world, say } = work;
    const [loaded] = await Promise.all([observeLoaded(host, args), letPrimaryGoFirst(work)]);
    // Started before its file was edited: by its host's boot, or by hand.
    const isOutdated = loaded && (await findDifference(loaded, work, { isOurs: false })) !== undefined;
    await (isOutdated ? restartService(work) : startService(work));
    let last = "";
    const observation = await waitFor(
      async () => {
        const state = await isUp(work, { isOurs: true });
        if (!state.done && (await isFree({ host, port: args.port })).done)
          throw new MetaEnded(host.name, state.found, await formatEnsemble(world, args.ensemble));
        if (state.found !== last && !state.done) say((last = state.found));
        return state;
      },
      { timeoutMs: LEAD_TIMEOUT_MS, everyMs: 500 },
    );
    if (observation.done) return;
    throw new MigrationError(
      `${host.name}: ${observation.found} ${LEAD_TIMEOUT_MS / 1000} s after its start. Check its log.`,
    );
  },
  undo: stopService,
});

async function letPrimaryGoFirst({ args: { behind }, host, world }: Work<Args>): Promise<void> {
  if (!behind) return;
  const primary = { host, port: behind.port, address: world.host(behind.name).address };
  const listens = async () => ({ done: await accepts(primary, HEAD_START_MS), found: "" });
  await waitFor(listens, { timeoutMs: HEAD_START_MS });
}

interface Whose {
  /** Whether this run has just started the process. The user's start command may write the file once more. */
  readonly isOurs: boolean;
}

async function isUp(work: Work<Args>, whose: Whose): Promise<Observation> {
  const { args, host, world } = work;
  const loaded = await observeLoaded(host, args);
  if (!loaded) return { done: false, found: `nobody listens on ${args.port}` };
  const difference = await findDifference(loaded, work, whose);
  if (difference !== undefined) return { done: false, found: difference };
  const answer = await askShell(world, args.shell, { ...CLUSTER_INFO, through: host.name });
  if (answer.ok) {
    const primary = answer.value.primaryMetaServer;
    const leads = primary !== undefined && args.names.includes(primary);
    return { done: args.until !== "waits" && leads, found: `${primary ?? "nobody"} leads` };
  }
  const waits = answer.failure.kind === "server-error" && answer.failure.code === "ERR_UNDER_RECOVERY";
  return { done: args.until === "waits" && waits, found: formatShellFailure(answer.failure) };
}

/** What is wrong, in words; undefined if it has loaded what it should. */
async function findDifference(
  { hostsList, recover }: Loaded,
  work: Work<Args>,
  { isOurs }: Whose,
): Promise<string | undefined> {
  if (!(await namesEnsemble(hostsList, work.args, work))) return `runs with hosts_list ${hostsList}`;
  if (recover === undefined) return isOurs ? undefined : "was started before its file was last changed";
  if (recover !== (work.args.until === "waits")) return `runs with recover_from_replica_server = ${recover}`;
  return undefined;
}

/** The process ended by itself. */
class MetaEnded extends MigrationError {
  constructor(host: string, found: string, ensemble: string) {
    super(
      `${host}: the meta server ended by itself after it was started (last seen: ${found}). The last lines of its log say why: ` +
        `ERR_TIMEOUT means an ensemble that it cannot reach${ensemble}; \`find apps from remote storage\` means a root that ` +
        "somebody filled after it was emptied. The rollback and another run empty it again.",
    );
  }
}

/** ` (now: zk-new1 follower 3.7.1, zk-new2 unreachable, …)`. */
async function formatEnsemble(world: World, { hosts, clientPort }: Args["ensemble"]): Promise<string> {
  const answers = hosts.map(async (name) => {
    try {
      return `${name} ${formatAnswer(await askSrvr({ host: world.host(name), port: clientPort }))}`;
    } catch (error) {
      if (error instanceof MigrationError) return `${name} unreachable`;
      throw error;
    }
  });
  return ` (now: ${(await Promise.all(answers)).join(", ")})`;
}
