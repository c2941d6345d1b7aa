/**
 * Fences one server by freezing it under a lease that its own host enforces.
 *
 * ```
 * armed ──freeze──► frozen ──pin──► pinned ──commit──► committed ──remove──► (no fence)
 *   └──────────────────┴───────────────┴──release──► (no fence; the same process serves on)
 * ```
 *
 * A frozen server is stopped with SIGSTOP, so it keeps its memory, its sessions and its connections. Two watchdog
 * processes release it when the lease expires, even if the operator is gone. A pinned server has no lease any more: it is
 * disabled, which survives a reboot, and its ports are blocked, which makes a stray SIGCONT harmless (`systemctl stop` and
 * `sv down` both send one).
 *
 * A pin and its release wait for the disk and the firewall, in the states `pinning` and `releasing`. The thaw waits for
 * neither: it comes first, and the lease applies until the pin is complete.
 *
 * Every message names its attempt, so a message that arrives after the attempt has ended does nothing. All transitions
 * take one lock on the host. `steps/fence/ensemble-fence.ts` combines the fences of an ensemble.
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
import type { Ruleset } from "../../../host/firewall/ruleset";
import { defineScript, renderCommand, type ScriptOutput } from "../../../host/script";
import { STATE_DIRECTORY } from "../../../journal/state-directory";
import { listClientPorts } from "../../config/client-ports";
import { parseMembers } from "../../config/members";
import { isEnabled } from "../../config/setting-values";
import { canBeZooKeeper, findServerProcesses } from "../../discovery/process";
import { readRunningConfig, type RunningConfig } from "../../discovery/running-config";
import { parseFileName, parseFileZxid } from "../../protocol/files/file-name";
import { isProcessUp } from "../../protocol/srvr";
import type { LogPosition } from "../data/walk-logs";
import { disableServerScript, enableServerScript, isDisabledScript } from "../disable";
import type { Server } from "../ensemble";
import { getMarkFile } from "../forwarding-rules";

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

/** How long the watchdogs wait for the freeze before they exit. */
const ARMED_SECONDS = 600;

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
  const ruleset = buildPinRuleset(server, config);
  const stopped = { ...directories, alone: ensemble.servers.length === 1 };
  const fence = { port: endpoint.port, attempt: randomBytes(8).toString("hex") };
  const refusal = await host.exec(armScript, {
    ...fence,
    armedSeconds: ARMED_SECONDS,
    watchdog: renderCommand(watchdogScript, fence),
    disable: renderCommand(disableServerScript, stopped),
    isDisabled: renderCommand(isDisabledScript, stopped),
    enable: renderCommand(enableServerScript, directories),
    block: ruleset ? renderCommand(applyRulesScript, toApplyRulesParams(ruleset)) : "false",
    unblock: ruleset ? renderCommand(removeRulesScript, toRemoveRulesParams(ruleset)) : "true",
    args: processes.map(({ pid }) => pid),
  });
  if (refusal !== undefined) throw createRefusedError(host, refusal);
  return {
    attempt: fence.attempt,
    isRunning: processes.length > 0,
    needsEveryMember: config !== undefined && needsEveryMember(config),
  };
}

/**
 * Starts the lease and stops the server. Resolves when no thread of it runs, so that its logs can no longer grow.
 * @param options.readFrom a position in its logs from which to read in the same round trip
 * @throws MigrationError `fence-refused`
 */
export async function freezeServer(
  { host, endpoint, directories }: Server,
  attempt: string,
  { leaseMs, readFrom }: { readonly leaseMs: number; readonly readFrom?: LogPosition },
): Promise<FrozenFiles> {
  // The host knows only whether a later run has begun. Without the lock, this run could not commit either.
  host.lockLost?.throwIfAborted();
  const { refusal, ...files } = await host.exec(freezeScript, {
    port: endpoint.port,
    attempt,
    leaseCentiseconds: Math.floor(leaseMs / 10),
    dataDir: directories.data,
    dataLogDir: directories.log,
    log: readFrom?.log,
    offset: readFrom?.bytes,
    length: FREEZE_WINDOW_BYTES,
  });
  if (refusal !== undefined) throw createRefusedError(host, refusal);
  return files;
}

/** @throws MigrationError `fence-refused` if the lease has expired, or if the server has run since it was frozen */
export async function pinServer({ host, endpoint, directories }: Server, attempt: string): Promise<void> {
  const { port, containedWith } = endpoint;
  host.lockLost?.throwIfAborted();
  const refusal = await host.exec(pinScript, { port, attempt, containedWith, dataLogDir: directories.log });
  if (refusal !== undefined) throw createRefusedError(host, refusal);
}

/** Kills the server, after disabling it if it was not pinned. Its ports stay blocked until {@link removeFence}. */
export function commitFence({ host, port }: Endpoint<Host>, attempt: string): Promise<void> {
  return host.exec(commitScript, { port, attempt });
}

/**
 * Thaws and unpins the server. It serves long before this resolves if its disk is slow. Does nothing if it has no fence.
 * @param attempt releases only the fence of this attempt. Leave it out only if no later attempt can begin meanwhile.
 * @returns `hasExited` if the process that was frozen is gone, so that the server has to be started
 */
export function releaseFence(
  { host, port }: Endpoint<Host>,
  attempt?: string,
): Promise<{ hasExited: boolean }> {
  return host.exec(releaseScript, { port, attempt });
}

/**
 * Removes the fence of a server that is being stopped, and kills the server if it is frozen.
 * @returns whether the server was frozen or killed, in which case its supervisor has not been told to stop it
 */
export function removeFence({ host, port }: Endpoint<Host>): Promise<boolean> {
  return host.exec(removeFenceScript, { port });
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
}

/** Changes nothing but the directories' ctime. */
export async function measureHostLatency(server: Server, timeoutMs: number): Promise<HostLatency> {
  const { host, directories } = server;
  const began = performance.now();
  await server.status({ quick: true });
  // `srvr` takes two round trips: one to connect, and one to ask.
  const roundTripMs = (performance.now() - began) / 2;
  const params = { dataDir: directories.data, dataLogDir: directories.log, journalDir: STATE_DIRECTORY };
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

function createRefusedError({ name }: Host, reason: string): MigrationError {
  return new MigrationError(
    "fence-refused",
    `${name}: cannot fence ZooKeeper, because ${reason}. The cutover must suspend this server's process (the fence), so that it accepts no more writes. Fix the cause on that host, and run the same command again.`,
  );
}

interface FenceParams {
  readonly port: number;
  readonly attempt: string;
}

const parseRefusal = (output: ScriptOutput) => output.first("refused");

export const armScript = defineScript<
  FenceParams &
    Record<"watchdog" | "disable" | "isDisabled" | "enable" | "block" | "unblock", string> & {
      armedSeconds: number;
      args: readonly number[];
    }
>(__dirname, "arm.sh").returning(parseRefusal);

const watchdogScript = defineScript<FenceParams>(__dirname, "watchdog.sh");

export const freezeScript = defineScript<
  FenceParams & {
    leaseCentiseconds: number;
    dataDir: string;
    dataLogDir: string;
    log?: string;
    offset?: number;
    length: number;
  }
>(__dirname, "freeze.sh").returning((output): FrozenFiles & { refusal?: string } => {
  const [epoch = "", window] = [output.first("epoch"), output.first("window")];
  return {
    refusal: parseRefusal(output),
    epoch: /^\d+$/.test(epoch) ? BigInt(epoch) : undefined,
    logs: output
      .all("log")
      .map((line) => line.split(" ")[1] ?? "")
      .filter((name) => parseFileName(name)?.kind === "log")
      .sort((a, b) => (parseFileZxid(a) < parseFileZxid(b) ? -1 : 1)),
    // An empty window may mean that the read has failed, so the caller reads again.
    window: window ? Buffer.from(window, "base64") : undefined,
  };
});

export const pinScript = defineScript<FenceParams & { containedWith?: string; dataLogDir: string }>(
  __dirname,
  "pin.sh",
).returning(parseRefusal);

export const measureFlushScript = defineScript<{ dataDir: string; dataLogDir: string; journalDir: string }>(
  __dirname,
  "measure-flush.sh",
).returning((output) => ({
  dataMs: Number(output.first("data_ms")),
  journalMs: Number(output.first("journal_ms")),
}));

export const commitScript = defineScript<FenceParams>(__dirname, "commit.sh");

export const releaseScript = defineScript<{ port: number; attempt?: string }>(
  __dirname,
  "release.sh",
).returning((output) => ({ hasExited: output.has("exited") }));

export const removeFenceScript = defineScript<{ port: number }>(__dirname, "remove.sh").returning((output) =>
  output.has("fenced"),
);

export const readFenceScript = defineScript<{ port: number }>(__dirname, "read-state.sh").returning(
  (output) => {
    const [state, attempt] = [output.first("state"), output.first("attempt")];
    return state && attempt ? { state: state as FenceState, attempt } : undefined;
  },
);
