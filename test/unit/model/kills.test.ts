/**
 * Kills `pulumi up` before and after each write to its journal. The next command either resumes or reverses the move.
 *
 * All of the product runs: the preflight, the planners, the engine, the journal, the relay and every step. Only the
 * hosts and their ZooKeeper servers are fakes.
 */
import { prepareCluster, SCENARIOS, runUpWithClients, type Scenario } from "./scenarios";
import { groupBy } from "../../../core/engine/group-by";
import type { ActiveSide } from "../../../core/engine/operation";
import { EXISTING_ENSEMBLE } from "../zookeeper/samples";
import { copyCluster, SIDES, readJournal, type Cluster } from "./cluster";
import { listViolationsAfterFinish } from "./invariants";
import { sampleCases, scaleSampleSize } from "./sample";

/** Forwarding is the default, so it gets most of the sample. */
const getSampleSize = (scenario: Scenario) => (scenario.forwards ? 28 : 10);

test("at least half of the sampled kills interrupt a move that forwards", () => {
  const countKills = (scenarios: readonly Scenario[]) =>
    scenarios.reduce((sum, scenario) => sum + scaleSampleSize(getSampleSize(scenario)), 0);
  expect(countKills(SCENARIOS.filter(({ forwards }) => forwards))).toBeGreaterThanOrEqual(
    countKills(SCENARIOS) / 2,
  );
});

test.each(SCENARIOS)("$title is resumed or reversed after a kill at any point", async (scenario) => {
  const { before, killed } = await recordKills(scenario);
  const kills = SIDES.flatMap((active) => killed.map((kill) => ({ ...kill, active })));
  expect(await listFindings(scenario, before, sampleCases(kills, getSampleSize(scenario)))).toEqual([]);
});

// A resumed run skips what the journal calls done, so these kills are too important to leave to the sample.
test("a migration is resumed after a kill right after any step is journaled as done", async () => {
  const scenario = SCENARIOS[0]!;
  const { before, killed } = await recordKills(scenario);
  const countDoneSteps = ({ servers }: Cluster) =>
    readJournal(servers[0]!).match(/"event":"done"/g)?.length ?? 0;
  const kills = groupBy(killed, ({ state }) => String(countDoneSteps(state))).map(([first]) => ({
    ...first,
    active: scenario.to,
  }));
  expect(kills.length).toBeGreaterThan(10);
  expect(await listFindings(scenario, before, kills)).toEqual([]);
});

describe.each(SCENARIOS.filter(({ to, hasConsumer }) => to === "source" && !hasConsumer))(
  "$title",
  (scenario) => {
    test("the journal has no command, and no path except a run's places and the old servers' launches", async () => {
      const cluster = await prepareCluster(scenario);
      expect(await runUpWithClients(cluster, scenario, { active: "source" })).toBeUndefined();
      const journal = readJournal(cluster.servers[0]!);
      expect(journal).not.toContain("zkServer.sh");
      expect(journal).toContain(EXISTING_ENSEMBLE.dataDir);
      // A launch is only looked at, and never run: see old-hosts.test.ts. The landmarks' paths are those of znodes.
      const allowedPaths = /"places":\{.*?\}|"znodes":\[.*?\]|"launches":\{.*?\}\}/g;
      expect(journal.replace(allowedPaths, "").match(/.{0,40}\/.{0,40}/g)).toBeNull();
    });
  },
);

/** The hosts as a kill at the crash point with this index leaves them, and the side that the next command asks for. */
interface Kill {
  readonly state: Cluster;
  readonly point: number;
  readonly active: ActiveSide;
}

/** Runs the scenario's move to its end, and copies the hosts at each crash point. */
async function recordKills(scenario: Scenario) {
  const before = await prepareCluster(scenario);
  const cluster = copyCluster(before);
  const killed: Omit<Kill, "active">[] = [];
  const atCrashPoint = () => killed.push({ state: copyCluster(cluster), point: killed.length });
  const failure = await runUpWithClients(cluster, scenario, { active: scenario.to, atCrashPoint });
  expect(failure ?? listViolationsAfterFinish(cluster, { ...scenario, active: scenario.to }, before)).toEqual(
    [],
  );
  expect(killed.length).toBeGreaterThan(25);
  // The defaults fall back without failing, so check that the move is the one that the scenario describes.
  const journal = readJournal(cluster.servers[0]!).slice(readJournal(before.servers[0]!).length);
  expect(journal).toContain(`"strategy":"${scenario.strategy}"`);
  expect(journal.includes('"forwards":true')).toBe(scenario.forwards);
  return { before, killed };
}

/** Runs the next command after each kill, and describes those that fail or violate an invariant. */
async function listFindings(scenario: Scenario, before: Cluster, kills: readonly Kill[]): Promise<string[]> {
  const findings = [];
  for (const { state, point, active } of kills) {
    const next = copyCluster(state);
    const error = await runUpWithClients(next, scenario, { active });
    const wrong = error ? [error] : listViolationsAfterFinish(next, { ...scenario, active }, before);
    if (wrong.length > 0)
      findings.push(`killed at point ${point}, then active: ${active}: ${wrong.join("; ")}`);
  }
  return findings;
}
