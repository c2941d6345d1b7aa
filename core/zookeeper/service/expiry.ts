/**
 * Keeps servers that follow live from deleting empty containers and expired TTL znodes. Each leader does that by its own
 * clock (`ContainerManager`), and only the old one may.
 *
 * That takes a flag of the JVM, which cannot be changed while it runs. It is passed in the environment, so no file of the
 * server's owners is changed, and any later start is without it. After the cutover, the servers are restarted.
 */
import { z } from "zod";
import { ifReachable, Refusal } from "../../engine/errors";
import type { Step } from "../../engine/step";
import { look } from "../../transports/look";
import { defineEnsembleStep, nameParam } from "../define-step";
import { formatServers, namesIn, type Ensemble, type Server } from "../ensemble";
import { SERVERS } from "../process";
import { isLead, runs } from "../status";
import { awaitJoined } from "./joined";

export type Expiry = "suspended" | "normal";

/** The longest interval: 24.8 days. The leader checks for the first time that long after its election. */
const FLAG = "-Dznode.container.checkIntervalMs=2147483647";

/**
 * Shell text that runs a start command with the flag. A JVM reads `_JAVA_OPTIONS` after its command line. A unit does not
 * get our environment, but that of systemd, which has the flag for as long as the command runs.
 */
export function suspendingExpiry(start: string): string {
  return `
export _JAVA_OPTIONS="\${_JAVA_OPTIONS:+$_JAVA_OPTIONS }${FLAG}"
if [ -d /run/systemd/system ] && ! systemctl show-environment | grep ^_JAVA_OPTIONS= | grep -qvxF -e '_JAVA_OPTIONS=${FLAG}'; then
  trap 'systemctl unset-environment _JAVA_OPTIONS' EXIT
  systemctl set-environment '_JAVA_OPTIONS=${FLAG}'
fi
(
${start}
)`;
}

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

/** Restarts the servers that run with the other expiry: one at a time, the leader last. So there is one election. */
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
    if (!next) break;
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

/** @param servers names of those that have the flag, or had it when an earlier run began */
export function resumeExpiryStep(ensemble: Ensemble, servers: readonly string[]): Step {
  return resumeExpiry.step({ ensemble }, { params: { servers } });
}

export const resumeExpiry = defineEnsembleStep({
  kind: "zk.resumeExpiry",
  id: "resume expiry",
  role: "restart",
  params: z.object({ servers: z.array(nameParam).readonly() }),
  describe: ({ params }) => ({
    action: `restart ${params.servers.join(", ")} one at a time, the leader last, so that they delete containers and TTL znodes`,
  }),
  async observe({ ensemble, params }) {
    const { servers } = ensemble.only(params.servers);
    const expiries = await Promise.all(servers.map(expiryOf));
    const due = servers.filter((_, index) => expiries[index] !== "normal");
    return {
      done: due.length === 0,
      found: due.length === 0 ? "restarted" : `${formatServers({ servers: due })} not restarted`,
    };
  },
  async apply({ ensemble, params, say }) {
    // A run that was killed may have left one stopped.
    await Promise.all(ensemble.only(params.servers).servers.map((server) => server.start()));
    await restartFor(ensemble, "normal", say);
  },
});
