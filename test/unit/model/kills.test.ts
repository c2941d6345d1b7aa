/**
 * Kills a move before and after each write to its journal. Then the next `pulumi up` goes on, or goes the other way.
 *
 * Real: the decision what to do, the preflight of the ensembles, the planners, the engine, the journal with its quorum,
 * and every step that stops, starts, disables, backs up, restores, closes, opens or guards a server. Faked: the hosts
 * (`model-host.ts`), and the steps that carry the data (`model-steps.ts`). There are no consumers, and no host fails.
 */
import { up, type Strategy } from "./operator";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { otherSide } from "../../../core/engine/advice";
import type { ActiveSide } from "../../../core/engine/operation";
import { existing } from "../zookeeper/samples";
import type { Cluster } from "./cluster";
import { copyOf, hasData, isDisabled, isOpen, lostOn, newCluster, settle, SIDES, write } from "./cluster";

/** What everybody else does at each crash point of a move that began on the side `from`. */
const SURROUNDINGS = {
  "clients that know one ensemble": write,
  "clients that know both, and a supervisor"(cluster: Cluster) {
    for (const machine of cluster.machines) machine.runs ||= hasData(machine) && !isDisabled(machine);
    settle(cluster);
    for (const side of SIDES) write(cluster, side);
  },
} satisfies Record<string, (cluster: Cluster, from: ActiveSide) => void>;

/** A move takes milliseconds, but there are hundreds of them, on a machine that may be busy. */
const TIME_LIMIT_MS = 120_000;

describe.each<[Strategy, ActiveSide]>([
  ["live", "target"],
  ["live", "source"],
  ["snapshot", "target"],
  ["snapshot", "source"],
])("%s, to the %s", (strategy, to) => {
  const from = otherSide(to);

  test.each(Object.entries(SURROUNDINGS))(
    "with %s, it is resumed or undone after a kill at any point",
    async (_, surround) => {
      const before = await startOn(from, strategy);
      const cluster = copyOf(before);
      const kills: Cluster[] = [];
      const atCrashPoint = () => {
        surround(cluster, from);
        kills.push(copyOf(cluster));
      };
      const failed = await up(cluster, { strategy, active: to, atCrashPoint });
      expect(failed ?? judge(cluster, { before, active: to })).toEqual([]);
      expect(kills.length).toBeGreaterThan(25);

      for (const [point, killed] of kills.entries()) {
        for (const active of SIDES) {
          const next = copyOf(killed);
          const again = await up(next, { strategy, active, atCrashPoint: () => surround(next, from) });
          const wrong = again ?? judge(next, { before, active });
          expect({ point, active, wrong }).toEqual({ point, active, wrong: [] });
        }
      }
    },
    TIME_LIMIT_MS,
  );
});

test.each<Strategy>(["live", "snapshot"])(
  "%s: the journal has no command, and only the places of a run have a path",
  async (strategy) => {
    const cluster = await startOn("target", strategy);
    expect(await up(cluster, { strategy, active: "source", atCrashPoint: () => undefined })).toBeUndefined();
    const { journal } = cluster.machines[0]!;
    expect(journal).not.toContain("zkServer.sh");
    expect(journal).toContain(existing.dataDir);
    expect(journal.replace(/"places":\{.*?\}/g, "").match(/.{0,40}\/.{0,40}/g)).toBeNull();
  },
);

test.each<Strategy>(["live", "snapshot"])(
  "%s: a move that version 0.2 has finished is rolled back",
  async (strategy) => {
    const before = await startOn("target", strategy);
    const recorded = readFileSync(join(__dirname, "../pinned/recorded/journal-format-1.jsonl"), "utf8");
    for (const machine of before.machines) machine.journal = recorded.split("\n").slice(0, 248).join("\n");
    const cluster = copyOf(before);
    const failed = await up(cluster, {
      strategy,
      active: "source",
      atCrashPoint: () => write(cluster, "target"),
    });
    expect(failed ?? judge(cluster, { before, active: "source" })).toEqual([]);
  },
);

/** A cluster whose data is on that side, where clients have written since. */
async function startOn(side: ActiveSide, strategy: Strategy): Promise<Cluster> {
  const cluster = newCluster();
  expect(await up(cluster, { strategy, active: side, atCrashPoint: () => undefined })).toBeUndefined();
  write(cluster, side);
  return cluster;
}

/** What is wrong after a command has succeeded, or was wrong at any moment before. */
function judge(cluster: Cluster, { before, active }: { before: Cluster; active: ActiveSide }): string[] {
  const ofServers = cluster.machines.flatMap((machine, at) => {
    const wrong =
      machine.side === active
        ? {
            "does not run": !machine.runs,
            "could not start again": isDisabled({ ...machine, markedClosed: false }),
            "has lost acknowledged writes": lostOn(cluster, machine).length > 0,
          }
        : {
            "still runs": machine.runs,
            "was disabled, and is not any more": isDisabled(before.machines[at]!) && !isDisabled(machine),
            "could start with old data": hasData(machine) && !isDisabled(machine),
          };
    return Object.entries({ ...wrong, "keeps a firewall rule": machine.portClosed }).flatMap(
      ([what, isSo]) => (isSo ? [`${machine.name} ${what}`] : []),
    );
  });
  return [...cluster.broken, ...(isOpen(cluster, active) ? [] : [`the ${active} is not open`]), ...ofServers];
}
