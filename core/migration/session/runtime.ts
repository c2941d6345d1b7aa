/**
 * Builds the runtime, through which checks and steps reach the hosts and look up the arguments. {@link withRuntime} opens the
 * hosts for an operation, and always closes them afterwards. {@link bindToLock} derives the runtime of a session from that.
 */
import { hostsSchema } from "../../arguments/hosts";
import { CommandFailed, gatherOrRefuse, Refusal, UnknownHost } from "../../engine/errors";
import { mapValues } from "../../engine/json";
import { runChange } from "../../engine/observation";
import { LOCAL_HOST } from "../../engine/step";
import type { AddressRecord } from "../../host/address-record";
import type { Host, Hosts, RunResult, UserCommand } from "../../host/contract";
import { runLocally } from "../../host/local";
import { createLostHost } from "../../host/lost-host";
import type { Lock } from "../../journal/lock";
import { collectSecrets } from "../../report/conceal";
import { bindArgumentsToHosts, NO_ARGUMENTS } from "../../zookeeper/steps/definition/arguments";
import { SessionState, type Arguments, type RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import { mergeHostMaps } from "../inputs/host-maps";
import { concealError } from "./conceal-secrets";
import { openDeclaredHost } from "./open-host";
import { getProcessState } from "./process-state";

export { adjustPoolTimeout, closeConnectionPool } from "../../host/ssh/connection-pool";

export interface RuntimeOptions {
  /** The id of the migration or ensemble, which also names its directory on every host. */
  readonly migration: string;
  readonly hosts: readonly Hosts[];
  /** The address of each host that is declared lost. These hosts are unreachable, and not in `hostNames`. @default none */
  readonly lost?: Readonly<Record<string, string>>;
  /** The names of the hosts that a run can do without, and therefore does not wait long for. @default none */
  readonly deferrable?: readonly string[];
  /** @default every name is resolved anew */
  readonly addressRecord?: AddressRecord;
  /** @default none, in which case no step can run */
  readonly args?: Arguments;
  /** What steps look up with `runtime.secret`, so that it stays out of their params. @default none */
  readonly secrets?: Readonly<Record<string, string | undefined>>;
  /** Secrets to mask in errors. @default the secrets of the hosts' logins */
  readonly concealed?: readonly string[];
}

interface OpenHosts {
  readonly runtime: RuntimeContext;
  /** Returns the connections to the pool. */
  close(): Promise<void>;
  /**
   * Masks the secrets in the error, and closes the connections, so that commands which are still running do not disturb the
   * next operation.
   */
  closeAfterFailure(error: unknown): Promise<void>;
}

/** @throws Refusal with every problem in the connection arguments */
export async function withRuntime<T>(
  options: RuntimeOptions,
  act: (runtime: RuntimeContext) => Promise<T>,
): Promise<T> {
  const hosts = await openHosts(options);
  try {
    const result = await act(hosts.runtime);
    await hosts.close();
    return result;
  } catch (error) {
    await hosts.closeAfterFailure(error);
    throw error;
  }
}

/**
 * Each host is dialled when it is first used. The caller must close the result.
 * @throws Refusal with every problem in the connection arguments
 */
async function openHosts(options: RuntimeOptions): Promise<OpenHosts> {
  const { lost: lostAddresses = {} } = options;
  const { hosts, problems } = mergeHostMaps(options.hosts);
  if (problems.length > 0) throw new Refusal(problems);
  const opened = await gatherOrRefuse(
    Object.entries(hosts).map(([name, host]) =>
      openDeclaredHost(name, host, { hosts, record: options.addressRecord, deferrable: options.deferrable }),
    ),
  );
  const byName = new Map(opened.map((host) => [host.name, host]));

  const ending = new AbortController();
  const runtime: RuntimeContext = {
    ...bindArgumentsToHosts(options.args ?? NO_ARGUMENTS, () => runtime),
    migration: options.migration,
    ending: ending.signal,
    state: new SessionState(getProcessState().trustedCommands),
    hostNames: [...byName.keys()],
    host(name) {
      const host = byName.get(name);
      if (host) return host;
      if (Object.hasOwn(lostAddresses, name)) return createLostHost(name, lostAddresses[name] as string);
      throw new UnknownHost(name, [...byName.keys()]);
    },
    command: (command) => runCommand(runtime, command),
    secret: (name) => options.secrets?.[name],
  };
  const closeAll = async ({ keepInPool }: { readonly keepInPool: boolean }) => {
    ending.abort();
    await Promise.allSettled(opened.map((host) => host.close({ keepInPool })));
  };
  return {
    runtime,
    close: () => closeAll({ keepInPool: true }),
    closeAfterFailure(error) {
      const secrets =
        options.concealed ?? options.hosts.flatMap((hostMap) => collectSecrets(hostsSchema, hostMap));
      concealError(error, secrets);
      return closeAll({ keepInPool: false });
    },
  };
}

const QUICK_DIAL_SECONDS = 5;

/**
 * Returns the same hosts with a single, short connection attempt. For queries that must not wait for a host that is
 * down, even if it has answered before.
 */
export function shortenConnectTimeouts(hosts: Hosts): Hosts {
  return mapValues(hosts, (host) => {
    const perDialTimeout = Math.min(host.connection.perDialTimeout ?? QUICK_DIAL_SECONDS, QUICK_DIAL_SECONDS);
    return { ...host, connection: { ...host.connection, dialErrorLimit: 1, perDialTimeout } };
  });
}

/**
 * Returns a runtime whose commands run under the session's lock, so that a run which has lost the lock cannot change a
 * host.
 * @param options.beforeChange awaited before each script that changes a host, which it can refuse by throwing
 */
export function bindToLock(
  runtime: RuntimeContext,
  lock: Lock,
  {
    state,
    beforeChange,
  }: { readonly state: SessionState; readonly beforeChange?: (host: Host) => Promise<void> },
): RuntimeContext {
  const boundHosts = new Map<string, Host>();
  const guardChanges = (host: Host): Host => {
    if (!beforeChange) return host;
    return { ...host, exec: (...args) => beforeChange(host).then(() => host.exec(...args)) };
  };
  const ending = new AbortController();
  for (const signal of [runtime.ending, lock.lost]) signal.addEventListener("abort", () => ending.abort());
  const bound: RuntimeContext = {
    ...runtime,
    ...bindArgumentsToHosts(runtime, () => bound),
    ending: ending.signal,
    state,
    host(name) {
      const host = boundHosts.get(name) ?? guardChanges(lock.getLockedView(runtime.host(name)));
      boundHosts.set(name, host);
      return host;
    },
    async command(command) {
      // Once the lock is lost, the hosts refuse this run's commands. A user's command may run on this machine instead,
      // where nothing would refuse it, so the lock is checked here.
      lock.lost.throwIfAborted();
      return runCommand(bound, command);
    },
  };
  return bound;
}

/** Runs one of the user's own commands on the host that it names, or else on this machine. */
async function runCommand(runtime: Pick<RuntimeContext, "host">, command: UserCommand): Promise<RunResult> {
  const { run, on, timeoutSeconds = 60 } = command;
  if (on === undefined)
    return requireCommandSuccess(LOCAL_HOST, command, await runChange(() => runLocally(run, timeoutSeconds)));
  const result = await runtime.host(on).userCommand(run, { timeoutMs: timeoutSeconds * 1000, accept: "any" });
  return requireCommandSuccess(on, command, result);
}

function requireCommandSuccess(place: string, command: UserCommand, result: RunResult): RunResult {
  const { code, stdout, stderr } = result;
  if (code !== 0) throw new CommandFailed(place, command.run, { code, output: [stdout, stderr] });
  if (command.expect !== undefined && !new RegExp(command.expect).test(stdout)) {
    const output = [
      `expected output that matches /${command.expect}/, found:`,
      stdout || "(no output)",
      stderr,
    ];
    throw new CommandFailed(place, command.run, { code, output });
  }
  return result;
}
