/**
 * Keeps servers that follow live from deleting empty containers and expired TTL znodes. Each leader does that by its own
 * clock (`ContainerManager`), and only the old one may.
 *
 * That takes a flag of the JVM, which cannot be changed while it runs. scripts/start.sh passes it in the environment, so
 * no file of the server's owners is changed, and any later start is without it.
 * After the cutover, the servers are restarted.
 */
import { ifReachable, Refusal } from "../../engine/errors";
import { defineScript } from "../../host/script";
import { namesIn, type Ensemble, type Server } from "./ensemble";
import { isLead, isLed, runs } from "../protocol/srvr";
import { awaitJoined } from "./quorum";

export type Expiry = "suspended" | "normal";

export const readExpiryScript = defineScript<{ port: number; containedWith?: string }>(
  __dirname,
  "scripts/read-expiry.sh",
).returning((output): Expiry | undefined => {
  if (!output.has("expiry")) return undefined;
  return output.all("expiry").includes("suspended") ? "suspended" : "normal";
});

/** @returns undefined if the server does not run */
export function expiryOf({ endpoint: { host, port, containedWith } }: Server): Promise<Expiry | undefined> {
  return host.query(readExpiryScript, { port, containedWith });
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
