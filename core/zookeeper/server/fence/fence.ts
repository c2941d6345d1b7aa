/**
 * Fences one server by freezing it under a lease that its own host enforces. `fence.py` has the state machine, and this file
 * sends it the requests. Every request names its attempt, so one that arrives after the attempt has ended does nothing.
 * `steps/fence/ensemble-fence.ts` combines the fences of an ensemble.
 */
import { randomBytes } from "node:crypto";
import { z } from "zod";
import { MigrationError } from "../../../engine/errors";
import { getKnownValue } from "../../../engine/fact";
import type { Endpoint, Host } from "../../../host/contract";
import {
  applyRulesScript,
  removeRulesScript,
  toApplyRulesParams,
  toRemoveRulesParams,
} from "../../../host/firewall";
import { beginForwardingScript, type DestinationParams } from "../../../host/firewall/forwarding";
import { renderNft } from "../../../host/firewall/nft";
import { PROXIED_MARK, type Ruleset } from "../../../host/firewall/ruleset";
import { defineScript, renderCommand } from "../../../host/script";
import { STATE_DIRECTORY } from "../../../journal/state-directory";
import { listClientPorts } from "../../config/client-ports";
import { parseMembers } from "../../config/members";
import { isEnabled } from "../../config/setting-values";
import { canBeZooKeeper, findServerProcesses } from "../../discovery/process";
import { readRunningConfig, type RunningConfig } from "../../discovery/running-config";
import { parseFileName, parseFileZxid } from "../../protocol/files/file-name";
import { isProcessUp } from "../../protocol/srvr";
import type { LogPosition } from "../data/walk-logs";
import {
  disableServerScript,
  enableServerScript,
  formatDisabledNotice,
  isDisabledScript,
  type StoppedServer,
} from "../disable";
import type { Server } from "../ensemble";
import { getMarkFile, toBeginForwardingParams, type Forwarding } from "../forwarding-rules";
import { defineAgentRequest, execOrResend, type AgentAnswer } from "./agent";

export type FenceState = "armed" | "frozen" | "pinning" | "pinned" | "releasing" | "committed";

/** A server's fence for one attempt, in the form in which it is journaled. */
export const armedFenceSchema = z.object({
  /** A random id. Each server has its own. */
  attempt: z.string().regex(/^[\da-f]{16}$/),
  isRunning: z.boolean(),
  /**
   * Set if fencing a majority is not enough. With `group.N` or `weight.N`, a minority of the servers may be a quorum
   * (`QuorumHierarchical`). With `oraclePath`, one of two voters is (`QuorumOracleMaj`).
   * In read-only mode, a server that is left alone would serve stale data forever.
   */
  needsEveryMember: z.boolean(),
});

export type ArmedFence = z.output<typeof armedFenceSchema>;

/** What a server had on its disk when it froze. */
export interface FrozenFiles {
  /** The epoch of the last leader that the server synced with. Undefined if it has never had one. */
  readonly epoch?: bigint;
  /** The names of its transaction logs, in zxid order. */
  readonly logs: readonly string[];
  /** The bytes at the position that {@link freezeServer} was given, up to {@link FREEZE_WINDOW_BYTES}. */
  readonly window?: Buffer;
}

/** How much of a log comes with the answer to a freeze. It usually holds the whole tail, and fits one TCP flight. */
export const FREEZE_WINDOW_BYTES = 8 * 1024;

/**
 * Prepares everything that the later transitions need, and starts the watchdogs. The server is not affected.
 * @throws MigrationError `fence-refused` if the server cannot be frozen, or if an earlier attempt still holds it
 */
export async function armFence(server: Server): Promise<ArmedFence> {
  const { host, endpoint, ensemble } = server;
  const processes = (await findServerProcesses(endpoint)).filter(canBeZooKeeper);
  if (processes.length === 0 && isProcessUp({ answer: await server.status({ quick: true }) }))
    throw createRefusedError(host, `port ${endpoint.port} answers, but no process on this host holds it`);
  const directories = { dataDir: ensemble.dataDir, dataLogDir: ensemble.dataLogDir };
  const config = getKnownValue(await readRunningConfig(host, processes[0], directories));
  const fence = { port: endpoint.port, attempt: randomBytes(8).toString("hex") };
  const refusal = await host.exec(armScript, {
    ...fence,
    pids: processes.map(({ pid }) => pid),
    server: { ...directories, alone: ensemble.servers.length === 1 },
    containedWith: endpoint.containedWith,
    ruleset: buildPinRuleset(server, config),
  });
  if (refusal !== undefined) throw createRefusedError(host, refusal);
  return {
    attempt: fence.attempt,
    isRunning: processes.length > 0,
    needsEveryMember: config !== undefined && needsEveryMember(config),
  };
}

/**
 * Warms up an armed server's host for {@link pinServer} and {@link commitFence}. Changes nothing.
 * @param forwarding as the commit will get it
 */
export function prepareCutover(server: Server, attempt: string, forwarding?: Forwarding): Promise<void> {
  return server.host.warmUp([
    pinScript.render({ port: server.endpoint.port, attempt }),
    commitScript.render(toCommitParams(server, attempt, forwarding)),
  ]);
}

/**
 * Starts the lease and stops the server. Resolves when no thread of it runs, so that its logs can no longer grow.
 * @param options.readFrom a position in its logs from which to read in the same round trip
 * @throws MigrationError `fence-refused`
 */
export async function freezeServer(
  { host, endpoint }: Server,
  attempt: string,
  { leaseMs, readFrom }: { readonly leaseMs: number; readonly readFrom?: LogPosition },
): Promise<FrozenFiles> {
  // The host knows only whether a later run has begun. Without the lock, this run could not commit either.
  host.lockLost?.throwIfAborted();
  const { refusal, ...files } = await host.exec(freezeScript, {
    port: endpoint.port,
    attempt,
    leaseCentiseconds: Math.floor(leaseMs / 10),
    window: readFrom && { name: readFrom.log, offset: readFrom.bytes, length: FREEZE_WINDOW_BYTES },
  });
  if (refusal !== undefined) throw createRefusedError(host, refusal);
  return files;
}

/** @throws MigrationError `fence-refused` if the lease has expired, or if the server has run since it was frozen */
export async function pinServer({ host, endpoint }: Server, attempt: string): Promise<void> {
  host.lockLost?.throwIfAborted();
  const refusal = await host.exec(pinScript, { port: endpoint.port, attempt });
  if (refusal !== undefined) throw createRefusedError(host, refusal);
}

/**
 * Makes the server's clients reconnect: begins the forwarding, if there is one, resets their connections, and kills the
 * server. A host that has received this request finishes it alone. Its ports stay blocked until {@link removeFence}.
 *
 * Freeing a JVM's memory competes with those clients for the CPU, so the kill is deferred (`finishDeferredWork`), unless the
 * server has missed its pin or only the kill can end its connections.
 */
export function commitFence(server: Server, attempt: string, forwarding?: Forwarding): Promise<void> {
  return execOrResend(server.host, commitScript, toCommitParams(server, attempt, forwarding));
}

/**
 * Thaws and unpins the server. It serves long before this resolves if its disk is slow. Does nothing if it has no fence.
 * @param attempt releases only the fence of this attempt. @default the one that the host has now
 * @returns `hasExited` if the process that was frozen is gone, so that the server has to be started
 */
export async function releaseFence(
  endpoint: Endpoint<Host>,
  attempt?: string,
): Promise<{ hasExited: boolean }> {
  const named = attempt ?? (await readFence(endpoint))?.attempt;
  if (named === undefined) return { hasExited: false };
  return endpoint.host.exec(releaseScript, { port: endpoint.port, attempt: named });
}

/**
 * Removes the fence of a server that is being stopped, and kills the server if it is frozen.
 * @returns whether the server was frozen or killed, in which case its supervisor has not been told to stop it
 */
export async function removeFence(endpoint: Endpoint<Host>): Promise<boolean> {
  const fence = await readFence(endpoint);
  if (!fence) return false;
  return endpoint.host.exec(removeFenceScript, { port: endpoint.port, attempt: fence.attempt });
}

/** @returns undefined if the server has no fence. A reboot removes the fence, but the server stays disabled. */
export function readFence({
  host,
  port,
}: Endpoint<Host>): Promise<{ state: FenceState; attempt: string } | undefined> {
  return host.query(readFenceScript, { port });
}

/** How long a host takes to answer, and to flush what a cutover writes there. In milliseconds. */
export interface HostLatency {
  readonly roundTripMs: number;
  /** The server's data directories, which the pin changes. */
  readonly dataMs: number;
  readonly journalMs: number;
  /** Such a host starts several programs for each change of its firewall. */
  readonly lacksNftables?: boolean;
}

/** Changes nothing but the directories' ctime. */
export async function measureHostLatency(server: Server, timeoutMs: number): Promise<HostLatency> {
  const { host, ensemble } = server;
  const began = performance.now();
  await server.status({ quick: true });
  // `srvr` takes two round trips: one to connect, and one to ask.
  const roundTripMs = (performance.now() - began) / 2;
  const params = { dataDir: ensemble.dataDir, dataLogDir: ensemble.dataLogDir, journalDir: STATE_DIRECTORY };
  // With an option, the script stays out of the warmed-up shell, which a slow disk must not occupy.
  return { roundTripMs, ...(await host.query(measureFlushScript, params, { timeoutMs })) };
}

/**
 * Builds the rules that cut a pinned server off from its peers and its clients. Peers' packets are dropped, so that their
 * connections survive an abort. Clients are rejected, so that they try their next address at once.
 *
 * @returns undefined if a firewall on the host is not enough, in which case the pin kills the server. A standalone server
 *   needs no peers to acknowledge the requests that it has already received, and a container has its own network.
 */
function buildPinRuleset(
  { ensemble, endpoint }: Server,
  config: RunningConfig | undefined,
): Ruleset | undefined {
  const members = config && !config.container ? parseMembers(config.entries) : [];
  if (members.filter(({ isObserver }) => !isObserver).length < 2) return undefined;
  const peerPorts = [...new Set(members.flatMap(({ ports }) => ports))];
  return {
    name: `pulumi_zookeeper_pin_${endpoint.port}`,
    markFile: getMarkFile(endpoint.port),
    rules: [
      { hook: "input", ports: peerPorts, verdict: "drop" },
      { hook: "output", ports: peerPorts, verdict: "drop" },
      { hook: "input", ports: listClientPorts(ensemble), exceptProxied: true, verdict: "reject" },
    ],
  };
}

/** See {@link ArmedFence.needsEveryMember}. */
export function needsEveryMember({ entries, properties }: RunningConfig): boolean {
  const flags = new Map([...properties].map(([name, value]) => [`-D${name}`, value]));
  return (
    [...entries.keys()].some((key) => /^(group|weight)\.\d+$/.test(key)) ||
    entries.has("oraclePath") ||
    isEnabled(flags, "-Dreadonlymode.enabled")
  );
}

function toCommitParams({ ensemble }: Server, attempt: string, forwarding?: Forwarding): CommitParams {
  return {
    port: ensemble.clientPort,
    attempt,
    clientPorts: listClientPorts(ensemble),
    forwarding: forwarding && toBeginForwardingParams(forwarding),
  };
}

function createRefusedError({ name }: Host, reason: string): MigrationError {
  return new MigrationError(
    "fence-refused",
    `${name}: cannot suspend ZooKeeper, because ${reason}. The cutover must suspend this server's process, so that it accepts no more writes. Fix the cause on that host, and run the same command again.`,
  );
}

interface FenceParams {
  readonly port: number;
  readonly attempt: string;
}

interface ArmParams extends FenceParams {
  readonly pids: readonly number[];
  readonly server: StoppedServer;
  readonly containedWith?: string;
  /** The rules of the pin. Without them, it kills the server. */
  readonly ruleset?: Ruleset;
}

interface FreezeParams extends FenceParams {
  readonly leaseCentiseconds: number;
  readonly window?: { readonly name: string; readonly offset: number; readonly length: number };
}

interface CommitParams extends FenceParams {
  readonly clientPorts: readonly number[];
  readonly forwarding?: DestinationParams;
}

const resolveDirectoriesScript = defineScript<{ dataDir: string; dataLogDir: string }>(
  __dirname,
  "resolve-directories.sh",
);
const findServersScript = defineScript<{ port: number; containedWith?: string }>(
  __dirname,
  "find-servers.sh",
);

const getRefusal = ({ refusal }: AgentAnswer<never>) => refusal;
const toMarkParams = (port: number) => ({ mark: PROXIED_MARK, markFile: getMarkFile(port) });

/** The host stores the scripts, so that its watchdogs can lift a pin alone. */
export const armScript = defineAgentRequest("arm", getRefusal, (params: ArmParams) => {
  const { port, attempt, pids, server, containedWith, ruleset } = params;
  const directories = { dataDir: server.dataDir, dataLogDir: server.dataLogDir };
  const renderUnblock = (wasApplied: boolean) =>
    ruleset ? renderCommand(removeRulesScript, { ...toRemoveRulesParams(ruleset), wasApplied }) : "true";
  return {
    port,
    attempt,
    pids,
    ...toMarkParams(port),
    alone: server.alone,
    notice: formatDisabledNotice(server.dataLogDir),
    nftInput: ruleset && renderNft(ruleset),
    resolve: renderCommand(resolveDirectoriesScript, directories),
    findServers: renderCommand(findServersScript, { port, containedWith }),
    disable: renderCommand(disableServerScript, server),
    isDisabled: renderCommand(isDisabledScript, server),
    enable: renderCommand(enableServerScript, directories),
    block: ruleset ? renderCommand(applyRulesScript, toApplyRulesParams(ruleset)) : "false",
    unblock: renderUnblock(false),
    unblockApplied: renderUnblock(true),
  };
});

export const freezeScript = defineAgentRequest<
  FreezeParams,
  FrozenFiles & { refusal?: string },
  { epoch: string | null; logs: string[]; window: string }
>("freeze", ({ result, refusal }) => ({
  refusal,
  epoch: result?.epoch ? BigInt(result.epoch) : undefined,
  logs: (result?.logs ?? [])
    .filter((name) => parseFileName(name)?.kind === "log")
    .sort((a, b) => (parseFileZxid(a) < parseFileZxid(b) ? -1 : 1)),
  // An empty window may mean that the read has failed, so the caller reads again.
  window: result?.window ? Buffer.from(result.window, "base64") : undefined,
}));

export const pinScript = defineAgentRequest<FenceParams, string | undefined>("pin", getRefusal);

export const commitScript = defineAgentRequest<CommitParams, void>(
  "commit",
  () => undefined,
  ({ forwarding, ...params }) => ({
    ...params,
    ...toMarkParams(params.port),
    stateFolder: forwarding?.stateFolder,
    beginForwarding:
      forwarding && renderCommand(beginForwardingScript, { ...forwarding, keepsDestination: true }),
  }),
);

export const releaseScript = defineAgentRequest<FenceParams, { hasExited: boolean }, boolean>(
  "release",
  ({ result }) => ({ hasExited: result === true }),
);

export const removeFenceScript = defineAgentRequest<FenceParams, boolean, boolean>(
  "remove",
  ({ result }) => result === true,
);

export const measureFlushScript = defineScript<{ dataDir: string; dataLogDir: string; journalDir: string }>(
  __dirname,
  "measure-flush.sh",
).returning((output): Omit<HostLatency, "roundTripMs"> => ({
  lacksNftables: output.has("nft"),
  dataMs: Number(output.first("data_ms")),
  journalMs: Number(output.first("journal_ms")),
}));

export const readFenceScript = defineScript<{ port: number }>(__dirname, "read-state.sh").returning(
  (output) => {
    const [state, attempt] = [output.first("state"), output.first("attempt")];
    return state && attempt ? { state: state as FenceState, attempt } : undefined;
  },
);
