/**
 * Empties the folders from which a server will start, by renaming them (`backup.ts`). The server stays disabled until
 * the move starts it. The undo restores the folders, and refuses while they hold something that is nowhere else.
 */
import { Refusal, MigrationError } from "../../engine/errors";
import type { ActiveSide } from "../../engine/operation";
import type { Step } from "../../engine/step";
import type { Work } from "../define-step";
import { defineStep } from "../define-step";
import { exists } from "../exists";
import { parseFileName } from "../files/file-name";
import { disableServer, enableServer, noLogIn } from "../disable";
import { servesWithQuorum } from "../service/quorum";
import { observeStopped } from "../service/stopped";
import type { Ensemble, Server } from "../side";
import { backUp, hasBackup, observeBackup, restore } from "./backup";
import { changesAfter, type Since } from "./changes-after";
import { formatChanges } from "./ensemble-changes";
import { distribute } from "./distribute";
import { listFiles, type Folders } from "./judge-files";
import { follows, type MoveArgs } from "./move";
import { tail } from "./tail";

interface Args extends Folders {
  readonly clientPort: number;
  /** The side that the server belongs to. */
  readonly to: ActiveSide;
  /** The ensemble that the data is taken from. */
  readonly left: Ensemble;
  /** Whether it is the only server of its ensemble. Absent in journals of earlier releases, like the rest. */
  readonly alone?: boolean;
  /** See `Route.toServesOthers`. */
  readonly servesOthers?: boolean;
  /** Set if the server ran when the move was planned. It may have taken a write since its logs were read. */
  readonly unchangedSince?: Since;
  /** Whether the server then follows live. */
  readonly follows?: boolean;
}

export function backUpDataStep(desired: MoveArgs, server: Server, unchangedSince?: Since): Step {
  const { origin, destination, route } = desired;
  const { dataDir, dataLogDir, clientPort } = destination;
  const left = { servers: origin.servers, clientPort: origin.clientPort };
  const alone = destination.servers.length === 1;
  return backUpData.step({
    id: `set aside ${server.name}`,
    host: server.name,
    args: {
      dataDir,
      dataLogDir,
      clientPort,
      to: route.to,
      left,
      alone,
      servesOthers: route.toServesOthers,
      unchangedSince,
      follows: follows(desired),
    },
    says: "set version-2 aside",
    undo: "put version-2 back",
  });
}

export const backUpData = defineStep<Args>({
  kind: "zk.setAside",
  async observe({ host, args, run }) {
    const found = await observeBackup(host, { ...args, run });
    return { done: found === "empty", found };
  },
  async apply(work) {
    const { host, args, run } = work;
    await refuseRunning(work);
    const startsOver = await hasBackup(host, { ...args, run });
    await refuseWrites(work, startsOver ? await seedOf(work) : args.unchangedSince);
    await backUp(host, { ...args, run });
    await disableServer(host, { ...args, alone: args.alone ?? false });
  },
  async undo(work) {
    const { host, args, run } = work;
    if (await hasBackup(host, { ...args, run })) {
      await refuseRunning(work);
      await keepOnlyCopy(work);
      await refuseWrites(work, await seedOf(work));
      await restore(host, { ...args, run });
    }
    if (await staysDisabled(work)) await disableServer(host, { ...args, alone: args.alone ?? false });
    else await enableServer(host, args);
  },
});

/** Only a server that serves others, and a target that has never been open, are enabled again. */
async function staysDisabled({ host, args, resultIfAny }: Work<Args>): Promise<boolean> {
  if (args.servesOthers) return false;
  if (args.to === "source" || resultIfAny(tail)) return true;
  // The restored folder says what was there.
  return exists(host, noLogIn(args.dataLogDir));
}

/**
 * What a server that follows live began with. Only the firewall keeps clients out, and somebody may have removed its
 * rule. Undefined from the cutover on: `undo-guard.ts` takes over.
 */
async function seedOf({ host, args, resultIfAny }: Work<Args>): Promise<Since | undefined> {
  if (!args.follows || resultIfAny(tail)) return undefined;
  const { snapshots } = await listFiles(host, args);
  const first = parseFileName(snapshots[0]?.name ?? "");
  return first && { zxid: first.zxid.toString(), follows: true };
}

async function refuseWrites({ host, args }: Work<Args>, since: Since | undefined): Promise<void> {
  const changes = since && (await changesAfter(host, args, since));
  if (!changes?.length) return;
  throw new Refusal([
    {
      where: `${host.name}:${args.dataLogDir}/version-2`,
      found: `writes of clients that the other ensemble does not have: ${formatChanges(changes)}`,
      expected: "none, since these files are about to be replaced",
      fix: "They stay as they are. Run pulumi preview: it says how to go on.",
    },
  ]);
}

/** Once the tail is copied, this server has all the data. If the other side cannot serve, this may be the only copy. */
async function keepOnlyCopy(work: Work<Args>): Promise<void> {
  const { world, host, args } = work;
  if (!(await isComplete(work)) || (await servesWithQuorum(world, args.left))) return;
  throw new MigrationError(
    `${host.name}:${args.dataDir}/version-2 keeps what was brought there: the ensemble that it was taken from does not ` +
      "serve, and this may be the only copy. Start that ensemble, and run the same command again.",
  );
}

async function refuseRunning({ world, host, args: { clientPort } }: Work<Args>): Promise<void> {
  const { done, found } = await observeStopped(world, { host, port: clientPort });
  if (done) return;
  throw new Refusal([
    {
      where: host.name,
      found: `a server that runs (${found})`,
      expected: "a stopped server: its folders are about to be changed",
      fix: "Find out who started it, stop it, and run the same command again.",
    },
  ]);
}

/** Looks at the files themselves, because a run that started over may have emptied the folders since. */
async function isComplete({ host, args, resultIfAny }: Work<Args>): Promise<boolean> {
  const [handedOver, brought] = [resultIfAny(distribute), resultIfAny(tail)];
  if (!handedOver || !brought) return false;
  const files = [
    `${args.dataDir}/version-2/${handedOver.name}`,
    ...(brought.log === undefined ? [] : [`${args.dataLogDir}/version-2/${brought.log}`]),
  ];
  const there = await Promise.all(files.map((path) => exists(host, path)));
  return !there.includes(false);
}
