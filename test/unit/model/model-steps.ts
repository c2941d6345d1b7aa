/**
 * Fakes of the steps that read or write ZooKeeper's files or speak its protocols. They copy lists of writes instead. All
 * other kinds of steps run their own code. A fake keeps the params, texts, flags and place in the plan of the real step.
 */
import { MigrationError } from "../../../core/engine/errors";
import type { Handler, JsonObject, HandlerContext } from "../../../core/engine/step";
import { hasData, mostAdvanced, settle, zxidOf, type Cluster, type Machine, type Write } from "./cluster";

type Fake = Pick<Handler<unknown>, "observe" | "apply" | "undo">;

/** What belongs to one operator's process, and is gone when that is killed. */
export interface Process {
  readonly cluster: Cluster;
  isRelaying: boolean;
}

interface Move {
  readonly process: Process;
  readonly cluster: Cluster;
  readonly from: Machine;
  readonly to: readonly Machine[];
}

const SUMS = { znodes: 4, digest: "1", aclDigest: "1" };

export function fakeSteps(current: () => Process): Readonly<Record<string, Fake>> {
  /** The ensemble that gets the data is the one that this run has backed up. */
  const moveOf = ({ run }: HandlerContext<unknown>): Move => {
    const process = current();
    const { cluster } = process;
    const side = cluster.machines.find(({ backups }) => `version-2.aside-${run}` in backups)?.side;
    if (!side) throw new MigrationError("fake-failed", "no server was made ready for the data");
    const from = mostAdvanced(cluster.machines.filter((one) => one.side !== side));
    return { process, cluster, from, to: cluster.machines.filter((one) => one.side === side) };
  };
  const once = (apply: (move: Move) => JsonObject | void): Fake => ({
    observe: async ({ applied }) => ({ done: applied, found: "faked" }),
    async apply(context) {
      const move = moveOf(context);
      const result = apply(move);
      settle(move.cluster);
      return result;
    },
  });
  const cleanStaging = async () => void (current().cluster.staged = undefined);
  return {
    "zk.stage": { ...once(stage), undo: cleanStaging },
    "zk.fold": once(({ cluster }) => ({
      name: `snapshot.${stagedIn(cluster).length.toString(16)}`,
    })),
    "zk.handOver": once(distribute),
    "zk.tail": once(tail),
    "zk.expectedTree": once(({ to }) => ({ ...SUMS, zxid: String(zxidOf(mostAdvanced(to).data)) })),
    "zk.prove": once(verify),
    "zk.cleanStaging": { ...once(() => undefined), apply: cleanStaging },
    "zk.follow": {
      ...once(relay),
      observe: async ({ has }) => ({ done: has("tail") || current().isRelaying, found: "faked" }),
      undo: async () => void (current().isRelaying = false),
    },
    "zk.switchOver": once((move) => {
      relay(move);
      move.process.isRelaying = false;
      return { lastZxid: String(zxidOf(move.from.data)), zxid: String(zxidOf(move.from.data)) };
    }),
  };
}

function stagedIn({ staged }: Cluster): readonly Write[] {
  if (!staged) throw new MigrationError("fake-failed", "nothing is staged");
  return staged;
}

function stage({ cluster, from: { data } }: Move): JsonObject {
  cluster.staged = data.writes;
  return { lastZxid: String(zxidOf(data)), trustEmpty: false, settings: [] };
}

function distribute({ cluster, to }: Move): JsonObject {
  const writes = stagedIn(cluster);
  const zxid = zxidOf({ writes });
  for (const machine of to) {
    if (machine.runs)
      throw new MigrationError("fake-failed", `${machine.name}: got a snapshot while it runs`);
    machine.data = { writes, snapshot: zxid, noLog: machine.data.noLog };
  }
  const counts = { dataBytes: 1, sessions: 0, ephemerals: 0 };
  return {
    name: `snapshot.${zxid.toString(16)}`,
    sha256: "0".repeat(64),
    zxid: String(zxid),
    ...SUMS,
    ...counts,
  };
}

function tail({ from, to }: Move): JsonObject {
  for (const machine of to) {
    if (machine.runs || !hasData(machine))
      throw new MigrationError("fake-failed", `${machine.name}: not ready for a log`);
    machine.data.writes = from.data.writes;
  }
  const [snapshot, zxid] = [mostAdvanced(to).data.snapshot ?? 0, zxidOf(from.data)];
  const log = zxid > snapshot ? `log.${(snapshot + 1).toString(16)}` : undefined;
  return { log, lastZxid: String(zxid), zxid: String(zxid) };
}

/** Like the real relay, it stops at a write that it has not made itself. */
function relay({ process, cluster, from, to }: Move): void {
  const { side, data } = mostAdvanced(to);
  if (cluster.leaders[side] === undefined)
    throw new MigrationError("fake-failed", `the ${side} does not serve`);
  if (data.writes.some(({ id }, at) => from.data.writes[at]?.id !== id))
    throw new MigrationError("fake-failed", `somebody else has written on the ${side}`);
  const missing = from.data.writes.slice(data.writes.length).map((one) => ({ ...one, relayed: true }));
  const writes = [...data.writes, ...missing];
  for (const machine of to) if (machine.runs) machine.data.writes = writes;
  process.isRelaying = true;
}

function verify({ to }: Move): JsonObject {
  if (!to.every((one) => one.runs && hasData(one)))
    throw new MigrationError("fake-failed", "a server lacks the data");
  const zxid = zxidOf(mostAdvanced(to).data);
  const names = to.map(({ name }) => name);
  const follows = to.some(({ portClosed }) => portClosed);
  const zxidAfterProof = follows ? undefined : `0x${zxid.toString(16)}`;
  return { ...SUMS, zxid: String(zxid), servers: names, trees: names, probe: "faked", zxidAfterProof };
}
