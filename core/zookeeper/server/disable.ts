/**
 * Disables a stopped server, so that no supervisor, reboot, configuration management or colleague starts it by mistake.
 *
 * A server reads its transaction logs when it starts, and exits if one of them is not a log (`FileTxnLog`, 3.4 to 3.9).
 * So a disabled server gets such a file in `version-2`, which no agent manages. The text in it says what to do. The
 * `myid` of a member is renamed as well: without it, a server exits at once, before it binds a port or loads any data.
 *
 * Clean-up jobs delete old files named `log.*`, and some start scripts write `myid` again. So the file is dated in the
 * future, and has a twin that is a non-empty directory, which neither `find -delete` nor `rm -f` removes.
 *
 * A server that follows live may run only while the firewall keeps clients out, and that rule is gone after a reboot.
 * So its file is a link to an empty log in /run, which is gone then too.
 *
 * Each change is a single rename, so a kill leaves either the old state or the new one.
 */
import type { Endpoint, Host } from "../../host/contract";
import { NO_LOG, NO_LOG_DIR, NO_LOG_PATTERN } from "../protocol/files/file-name";
import { SAFE_PATHS } from "../../host/safe-paths";
import { VERSION_DIR } from "../config/data-directory";

export interface StoppedServer {
  readonly dataDir: string;
  readonly dataLogDir: string;
  /** Whether it is the only one of its ensemble. */
  readonly alone: boolean;
}

type Folders = Omit<StoppedServer, "alone">;

/** The name of `myid` while the server is disabled. */
export const RENAMED_MYID = "myid.stopped-by-pulumi-zookeeper.rename-to-myid-to-start";

/** The id of a server, even if it is disabled. Undefined if it has none. */
export async function readMyid(host: Host, dataDir: string): Promise<string | undefined> {
  const id = (await host.readFile(`${dataDir}/myid`)) ?? (await host.readFile(`${dataDir}/${RENAMED_MYID}`));
  return id?.toString().trim();
}

/** Call this before you stop the server. Does nothing if the disk is not writable: check with {@link isDisabled}. */
export async function disableServer(host: Host, server: StoppedServer): Promise<void> {
  await host.script(DISABLE, argsOf(server));
}

/** True if {@link disableServer} is still in effect. */
export async function isDisabled(host: Host, server: StoppedServer): Promise<boolean> {
  const { stdout } = await host.script(`${IS_DISABLED}\n! is_disabled || echo yes`, argsOf(server));
  return stdout.trim() === "yes";
}

/** Call this before you start the server. Does nothing if the server was not disabled. */
export async function enableServer(host: Host, server: Folders): Promise<void> {
  await host.script(ENABLE, argsOf(server));
}

/** The same for a server that follows live: it can start only while {@link markClosed} is in effect. */
export async function enableWhileClosed({ host, port }: Endpoint<Host>, server: Folders): Promise<void> {
  await host.script(ENABLE, [...argsOf(server), closedMarkOf(port)]);
}

/** Whether {@link enableWhileClosed} is in effect. */
export async function startsOnlyWhileClosed(host: Host, dataLogDir: string): Promise<boolean> {
  const { stdout } = await host.script('[ ! -L "$1" ] || echo yes', [noLogIn(dataLogDir)]);
  return stdout.trim() === "yes";
}

/** Notes until the next reboot that the firewall keeps clients out of that port. */
export async function markClosed({ host, port }: Endpoint<Host>): Promise<void> {
  await host.script(MARK_CLOSED, [closedMarkOf(port)]);
}

export async function isMarkedClosed({ host, port }: Endpoint<Host>): Promise<boolean> {
  return (await host.readFile(closedMarkOf(port))) !== undefined;
}

/** @param dataLogDir of a server that may start from now on, whatever the firewall does */
export async function unmarkClosed({ host, port }: Endpoint<Host>, dataLogDir?: string): Promise<void> {
  await host.script(UNMARK_CLOSED, [closedMarkOf(port), dataLogDir === undefined ? "" : noLogIn(dataLogDir)]);
}

/** The shell command that enables a server, for someone on the host. */
export function enableByHand({ dataDir, dataLogDir, alone }: StoppedServer): string {
  return `rm -rf ${dataLogDir}/version-2/${NO_LOG_PATTERN}${alone ? "" : ` && mv ${dataDir}/${RENAMED_MYID} ${dataDir}/myid`}`;
}

/** The shell command that disables a server, for someone on the host. */
export function disableByHand(dataLogDir: string): string {
  return `echo disabled-by-pulumi-zookeeper >${noLogIn(dataLogDir)}`;
}

/** The path of the file that disables a server. */
export function noLogIn(dataLogDir: string): string {
  return `${dataLogDir}/version-2/${NO_LOG}`;
}

function closedMarkOf(port: number): string {
  return `/run/pulumi-zookeeper/port-${port}-is-closed`;
}

function argsOf({ dataDir, dataLogDir, alone }: Folders & Partial<StoppedServer>): string[] {
  return [dataDir, dataLogDir, alone ? "alone" : "member"];
}

/** For `touch -t`. File systems with 32-bit timestamps end in January 2038. */
const FUTURE_TIMESTAMP = "203801010000";

/** $1 dataDir $2 dataLogDir $3 alone, or member. */
const IS_DISABLED = `
is_real() { [ -e "$1" ] && ! [ -L "$1" ]; }
is_disabled() {
  is_real "$logs/${NO_LOG}" || is_real "$logs/${NO_LOG_DIR}" ||
    { [ "$kind" = member ] && [ -e "$data/${RENAMED_MYID}" ] && ! [ -e "$data/myid" ]; }
}
data=$1 logs=$2/version-2 kind=$3`;

/** Same arguments. Any one part is enough: `myid` may be mounted, or the disk of the logs may be full. */
const DISABLE = `
${SAFE_PATHS}
${VERSION_DIR}
${IS_DISABLED}
(
  [ "$kind" = member ] && [ -e "$data/myid" ] || exit
  enter_dir "$data"
  mv -fT myid ${RENAMED_MYID}
)
(
  [ -d "$logs" ] || { enter_dir "$2"; create_version_dir "$(find_server_owner "$1" "$2")"; }
  enter_dir "$logs"
  if is_real ${NO_LOG} && is_real ${NO_LOG_DIR}; then exit; fi
  rm -rf .no-log
  enter_scratch .no-log
  mkdir twin
  tee notice twin/README > /dev/null <<EOF
This ZooKeeper was stopped by pulumi-zookeeper, which moves its data to another ensemble.
It does not start while ${NO_LOG} or ${NO_LOG_DIR} is here. To start it anyway, run as root:
rm -rf $logs/${NO_LOG_PATTERN}
EOF
  touch -t ${FUTURE_TIMESTAMP} notice twin/README twin
  # ZooKeeper skips an empty log, so a notice that did not fit on the disk must not count.
  is_real ../${NO_LOG} || ! [ -s notice ] || mv -fT notice ../${NO_LOG}
  is_real ../${NO_LOG_DIR} || { rm -f ../${NO_LOG_DIR}; mv -T twin ../${NO_LOG_DIR}; }
  cd -P .. && rm -rf .no-log
)
sync "$data" "$2" "$logs"
true`;

/**
 * Same arguments, and $4: what to link to instead. If somebody, such as configuration management, has written a new
 * `myid` meanwhile, that one stays.
 */
const ENABLE = `
${SAFE_PATHS}
if [ -n "$4" ] || [ -d "$2/version-2" ]; then
  enter_dir "$2/version-2"
  if [ -n "$4" ]; then
    ln -sfT "$4" ${NO_LOG} && touch -h -t ${FUTURE_TIMESTAMP} ${NO_LOG} || exit 1
    rm -rf ${NO_LOG_DIR}
  else rm -rf ${NO_LOG_DIR} ${NO_LOG}; fi
  sync .
fi
[ -e "$1/${RENAMED_MYID}" ] || exit 0
enter_dir "$1"
if [ -e myid ]; then rm -f ${RENAMED_MYID}; else mv -T ${RENAMED_MYID} myid && sync .; fi`;

/** $1 the mark. It is a log without records: "ZKLG" · int 2 · long 0. */
const MARK_CLOSED = `
set -e
mkdir -p "\${1%/*}"
[ -s "$1" ] || printf 'ZKLG\\0\\0\\0\\002\\0\\0\\0\\0\\0\\0\\0\\0' > "$1"`;

/** $1 the mark $2 the link to it, or nothing. */
const UNMARK_CLOSED = `
${SAFE_PATHS}
set -e
[ ! -L "$2" ] || { remove_path "$2"; sync "\${2%/*}"; }
rm -f "$1"`;
