/**
 * Empties the folders from which a server will start, by renaming them. Nothing is copied or lost. Putting them back
 * removes what a move has copied there, so we refuse that while it may be the only copy.
 */
import { Refusal, UserError } from "../../engine/errors";
import type { ActiveSide } from "../../engine/operation";
import type { Step } from "../../engine/step";
import type { Work } from "../../step-kind";
import { defineStep } from "../../step-kind";
import { exists } from "../exists";
import { servesWithQuorum } from "../service/quorum";
import { observeStopped } from "../service/stopped";
import type { Ensemble, Server } from "../side";
import { handOver } from "./hand-over";
import type { Folders } from "./judge-files";
import type { MoveDesired } from "./move";
import { tail } from "./tail";

interface Args extends Folders {
  readonly clientPort: number;
  /** The side that the server belongs to. */
  readonly to: ActiveSide;
  /** The ensemble that the data is taken from. */
  readonly left: Ensemble;
}

export function setAsideStep({ origin, destination, operation }: MoveDesired, server: Server): Step {
  const { dataDir, dataLogDir, clientPort } = destination;
  const left = { servers: origin.servers, clientPort: origin.clientPort };
  return setAside.step({
    id: `set aside ${server.name}`,
    host: server.name,
    args: { dataDir, dataLogDir, clientPort, to: operation.to, left },
    says: "set version-2 aside",
    undo: "put version-2 back",
  });
}

export const setAside = defineStep<Args>({
  kind: "zk.setAside",
  async look({ host, args, run }) {
    const { stdout } = await host.script(FOLDERS_EMPTY, foldersOf(args));
    const isAside = await exists(host, `${args.dataDir}/version-2.aside-${run}`);
    const done = stdout.trim() === "empty" && (isAside || args.to === "target");
    return { done, found: stdout.trim() };
  },
  async apply(work) {
    await refuseRunning(work);
    await work.host.script(SET_ASIDE, [...foldersOf(work.args), work.run]);
  },
  async undo(work) {
    await refuseRunning(work);
    await keepOnlyCopy(work);
    await work.host.script(PUT_BACK, [...foldersOf(work.args), work.run]);
  },
});

/** Once the tail is copied, this server has all the data. If the other side cannot serve, this may be the only copy. */
async function keepOnlyCopy(work: Work<Args>): Promise<void> {
  const { world, host, args } = work;
  if (!(await isComplete(work)) || (await servesWithQuorum(world, args.left))) return;
  throw new UserError(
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
      next: "Find out who started it, stop it, and run the same command again.",
    },
  ]);
}

function foldersOf({ dataDir, dataLogDir }: Folders): string[] {
  return [dataDir, dataLogDir];
}

/** Looks at the files themselves, because a run that started over may have emptied the folders since. */
async function isComplete({ host, args, resultIfAny }: Work<Args>): Promise<boolean> {
  const [handedOver, brought] = [resultIfAny(handOver), resultIfAny(tail)];
  if (!handedOver || !brought) return false;
  const files = [
    `${args.dataDir}/version-2/${handedOver.name}`,
    ...(brought.log === undefined ? [] : [`${args.dataLogDir}/version-2/${brought.log}`]),
  ];
  const there = await Promise.all(files.map((path) => exists(host, path)));
  return !there.includes(false);
}

const FOLDERS_EMPTY = `
for dir in "$1" "$2"; do
  # A server that was never started has none yet.
  [ -d "$dir/version-2" ] || { echo "no $dir/version-2"; exit 0; }
  [ -z "$(ls -A "$dir/version-2" 2>/dev/null)" ] || { echo "files in $dir/version-2"; exit 0; }
done
echo empty`;

/** Moves version-2 within its own file system, so that it is instant and nothing is copied. $1 $2 folders $3 run. */
const SET_ASIDE = `
set -e
for dir in "$1" "$2"; do
  if [ -d "$dir/version-2" ] && ! [ -e "$dir/version-2.aside-$3" ]; then
    mv "$dir/version-2" "$dir/version-2.aside-$3"
  fi
  rm -rf "$dir/version-2"
  mkdir -p "$dir/version-2"
  chown --reference="$dir" "$dir/version-2"
  chmod 0750 "$dir/version-2"
  sync "$dir"
done`;

const PUT_BACK = `
set -e
for dir in "$1" "$2"; do
  if [ -d "$dir/version-2.aside-$3" ]; then
    rm -rf "$dir/version-2"
    mv "$dir/version-2.aside-$3" "$dir/version-2"
    sync "$dir"
  fi
done`;
