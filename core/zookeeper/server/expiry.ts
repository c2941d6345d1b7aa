/**
 * Keeps replicating servers from deleting empty containers and expired TTL znodes. Every leader does this by its own
 * clock (`ContainerManager`), but during replication only the donor may.
 *
 * Suspending the expiry takes a JVM flag, which cannot be changed at run time, so the servers are restarted after the
 * cutover. scripts/start.sh passes the flag in the environment, so no file of the server's owners is changed and any
 * later start is without the flag.
 */
import { askEach, RETHROW_FAILED, selectConfirmed } from "../../engine/ask";
import { Refusal } from "../../engine/errors";
import type { HandlerContext } from "../../engine/step";
import { defineScript } from "../../host/script";
import { hasLeader, isLeaderMode, isProcessUp } from "../protocol/srvr";
import { restartUnlessAclsAtRisk } from "./acl-loss";
import { listServerNames, type Ensemble, type Server } from "./ensemble";
import { awaitAllServersJoined } from "./quorum";

export type Expiry = "suspended" | "normal";

export const readExpiryScript = defineScript<{ port: number; containedWith?: string }>(
  __dirname,
  "scripts/read-expiry.sh",
).returning((output): Expiry | undefined => {
  if (!output.has("expiry")) return undefined;
  return output.all("expiry").includes("suspended") ? "suspended" : "normal";
});

/** @returns undefined if the server does not run */
export function readZnodeExpiryMode({
  endpoint: { host, port, containedWith },
}: Server): Promise<Expiry | undefined> {
  return host.query(readExpiryScript, { port, containedWith });
}

/** @throws Refusal if the server's start command did not pass the flag to the JVM */
export async function requireExpirySuspended(server: Server): Promise<void> {
  if ((await readZnodeExpiryMode(server)) === "suspended") return;
  throw new Refusal([
    {
      code: "live-expiring-znodes",
      where: server.name,
      message:
        "this server would delete container or TTL znodes by its own clock while it replicates. " +
        "Preventing that needs a start command that passes the variable _JAVA_OPTIONS on to the JVM.",
      fix: "Set strategy: snapshot on the migration, which pauses writes while it copies the data.",
    },
  ]);
}

/** Lists the running servers that have the given expiry mode, skipping unreachable hosts. */
export async function listServersWithExpiryMode({ servers }: Ensemble, expiry: Expiry): Promise<Server[]> {
  const modes = await askEach(servers, readZnodeExpiryMode, RETHROW_FAILED);
  return selectConfirmed(modes, (mode) => mode === expiry);
}

/**
 * Restarts the servers whose expiry mode differs from `wanted`, one at a time and the leader last, so that there is
 * only one election.
 *
 * The restarts end early, with a warning, if the next could damage the server's ACLs. They also do if it would cost the
 * quorum of an ensemble that returns to normal expiry, which serves clients. A replicating ensemble has none.
 */
export async function restartWithExpiryMode(
  ensemble: Ensemble,
  wanted: Expiry,
  { log, warn }: Pick<HandlerContext<unknown>, "log" | "warn">,
): Promise<void> {
  const isReplicating = wanted === "suspended";
  const pending = new Set(
    listServerNames({
      servers: await listServersWithExpiryMode(ensemble, isReplicating ? "normal" : "suspended"),
    }),
  );
  const running = ensemble.selectServers(
    listServerNames({ servers: (await ensemble.status()).filter(isProcessUp) }),
  );
  while (pending.size > 0) {
    await awaitAllServersJoined(running);
    const due = (await running.status()).filter(({ name }) => pending.has(name));
    const next = due.find(({ answer }) => answer?.kind === "serving" && !isLeaderMode(answer.mode)) ?? due[0];
    if (!next) return;
    const restart = async () => {
      log(
        `${next.name}  restart, so that it ${isReplicating ? "keeps" : "deletes"} empty containers and expired TTL znodes`,
      );
      // Killing is safe, because acknowledged writes are synced, and a leader that shuts down gracefully releases its
      // followers later.
      await next.server.stop({ kill: true });
      await next.server.start({ suspendsExpiry: isReplicating });
      await awaitAllServersJoined(running);
    };
    const costsQuorum = !isReplicating && !(await canRestartOneAndKeepQuorum(ensemble));
    const obstacle = costsQuorum
      ? "it would cost the quorum. That lasts until the other servers are back"
      : await restartUnlessAclsAtRisk(next.server, restart, { isPaused: isReplicating, warn });
    if (obstacle) {
      const postponed = `the restart of ${[...pending].join(", ")} is postponed, because ${obstacle}.`;
      return warn(`${postponed} ${POSTPONEMENT_EFFECTS[wanted]}`);
    }
    pending.delete(next.name);
  }
}

const POSTPONEMENT_EFFECTS: Readonly<Record<Expiry, string>> = {
  normal: "Run pulumi up after that. Until then, containers and TTL znodes may not be deleted.",
  suspended:
    "If their leader deletes a container or TTL znode before the cutover, the data must be copied again.",
};

/** Whether a quorum remains while one server restarts. With one or two voters, it is enough that all of them serve. */
async function canRestartOneAndKeepQuorum(ensemble: Ensemble): Promise<boolean> {
  const statuses = await ensemble.status();
  const observers = statuses.filter(({ answer }) => answer?.kind === "serving" && answer.mode === "observer");
  const { servers: voters, quorum } = ensemble.withTraits({
    observers: listServerNames({ servers: observers }),
  }).voters;
  const serving = statuses.filter(
    (status) => hasLeader(status) && voters.some(({ name }) => name === status.name),
  );
  return serving.length > quorum || serving.length === voters.length;
}
