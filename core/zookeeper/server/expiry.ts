/**
 * Keeps servers that follow live from deleting empty containers and expired TTL znodes. Each leader does that by its own
 * clock (`ContainerManager`), and only the old one may.
 *
 * That takes a flag of the JVM, which cannot be changed while it runs. It is passed in the environment, so no file of the
 * server's owners is changed, and any later start is without it. After the cutover, the servers are restarted.
 */
import { ifReachable, Refusal } from "../../engine/errors";
import { look } from "../../host/look";
import { quote } from "../../host/quote";
import { namesIn, type Ensemble, type Server } from "./ensemble";
import { SERVERS } from "../discovery/process";
import { isLead, isLed, runs } from "../protocol/srvr";
import { awaitJoined } from "./quorum";
import type { Commands } from "../config/supervisor-schema";

export type Expiry = "suspended" | "normal";

/** The longest interval: 24.8 days. The leader checks for the first time that long after its election. */
const FLAG = "-Dznode.container.checkIntervalMs=2147483647";

/**
 * Builds the shell text that starts a server with the given expiry. A JVM reads `_JAVA_OPTIONS` after its command line.
 *
 * A systemd unit does not inherit our environment, so it gets the variable from a drop-in below /run, which exists only
 * while the start command runs. Every start first removes a drop-in that a killed shell has left behind. A unit that
 * already has `_JAVA_OPTIONS` gets no drop-in, which would replace its value; {@link requireSuspended} then refuses it.
 */
export function buildStartScript({ start, systemdUnit }: Commands, expiry: Expiry): string {
  const isSuspended = expiry === "suspended";
  return [
    "(",
    ...(systemdUnit === undefined ? [] : [`unit=${quote(systemdUnit)}`, REMOVE_DROP_IN]),
    ...(systemdUnit !== undefined && isSuspended ? [ADD_DROP_IN] : []),
    ...(isSuspended ? [`export _JAVA_OPTIONS="\${_JAVA_OPTIONS:+$_JAVA_OPTIONS }${FLAG}"`] : []),
    `(\n${start}\n)`,
    ")",
  ].join("\n");
}

const REMOVE_DROP_IN = `
drop_in=/run/systemd/system/\${unit:?}.d/pulumi-zookeeper-expiry.conf
remove_drop_in() {
  [ -e "$drop_in" ] || return 0
  rm -f "$drop_in"
  rmdir "\${drop_in%/*}" 2>/dev/null
  systemctl daemon-reload
}
remove_drop_in`;

const ADD_DROP_IN = `
if ! { systemctl show-environment; systemctl show -p Environment "\${unit:?}"; } | grep -qw _JAVA_OPTIONS; then
  trap remove_drop_in EXIT
  mkdir -p "\${drop_in%/*}"
  printf '[Service]\\nEnvironment=_JAVA_OPTIONS=%s\\n' '${FLAG}' > "$drop_in"
  systemctl daemon-reload
fi`;

const EXPIRY = `
${SERVERS}
pids=$(servers "$1" "$2") || exit 1
for pid in $pids; do
  if grep -qzx -e '_JAVA_OPTIONS=.*${FLAG}' "/proc/$pid/environ"; then echo expiry=suspended; else echo expiry=normal; fi
done`;

/** @returns undefined if the server does not run */
export async function expiryOf({
  endpoint: { host, port, containedWith = "" },
}: Server): Promise<Expiry | undefined> {
  const found = (await look(host, EXPIRY, { args: [String(port), containedWith] }))("expiry");
  return found.length === 0 ? undefined : found.includes("suspended") ? "suspended" : "normal";
}

/** @throws Refusal if the server's start command has not passed the flag on */
export async function requireSuspended(server: Server): Promise<void> {
  if ((await expiryOf(server)) === "suspended") return;
  throw new Refusal([
    {
      code: "live-expiring-znodes",
      where: server.name,
      found: "container or TTL znodes, and a server that would delete them by its own clock",
      expected: "for strategy live, a start command that passes the variable _JAVA_OPTIONS on to the JVM",
      fix: "Use strategy snapshot.",
    },
  ]);
}

/** The servers that run with that expiry. Hosts that cannot be reached are left out. */
export async function serversWith({ servers }: Ensemble, expiry: Expiry): Promise<Server[]> {
  const each = await Promise.all(servers.map((server) => ifReachable(expiryOf(server))));
  return servers.filter((_, at) => each[at] === expiry);
}

const JOINED_WITHIN_MS = 600_000;

/**
 * Restarts the servers that run with the other expiry: one at a time, the leader last, so that there is one election.
 *
 * An ensemble that returns to normal expiry serves clients, so its restarts end early if the next one would cost it the
 * quorum. An ensemble that follows has no clients, and must not diverge, so it is restarted regardless.
 */
export async function restartFor(
  ensemble: Ensemble,
  wanted: Expiry,
  say: (line: string) => void,
): Promise<void> {
  const follows = wanted === "suspended";
  const left = new Set(namesIn({ servers: await serversWith(ensemble, follows ? "normal" : "suspended") }));
  const running = ensemble.only(namesIn({ servers: (await ensemble.status()).filter(runs) }));
  while (left.size > 0) {
    await awaitJoined(running, JOINED_WITHIN_MS);
    const due = (await running.status()).filter(({ name }) => left.has(name));
    const next = due.find(({ answer }) => answer?.kind === "serving" && !isLead(answer.mode)) ?? due[0];
    if (!next || (!follows && !(await canSpareServer(ensemble)))) break;
    say(
      `${next.name}  restart, so that it ${follows ? "keeps" : "deletes"} empty containers and expired TTL znodes`,
    );
    // What it has acknowledged is synced. A leader that is asked to stop takes longer to let its followers go.
    await next.server.stop({ kill: true });
    await next.server.start({ follows, suspendsExpiry: follows });
    left.delete(next.name);
    if (left.size === 0) await awaitJoined(running, JOINED_WITHIN_MS);
  }
}

/** Whether a quorum is left while one server restarts. With one or two voters, it is enough that all of them serve. */
export async function canSpareServer(ensemble: Ensemble): Promise<boolean> {
  const statuses = await ensemble.status();
  const observers = statuses.filter(({ answer }) => answer?.kind === "serving" && answer.mode === "observer");
  const { servers: voters, quorum } = ensemble.with({ observers: namesIn({ servers: observers }) }).voters;
  const serving = statuses.filter(
    (status) => isLed(status) && voters.some(({ name }) => name === status.name),
  );
  return serving.length > quorum || serving.length === voters.length;
}
