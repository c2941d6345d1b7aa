/** What ends a move early: the first Ctrl-C, and `recover` after a kill. */
import { runPulumiUp, runRecover } from "./operator";
import { prepareCluster, runUpWithClients, SCENARIOS, type Scenario } from "./scenarios";
import { getOppositeSide } from "../../../core/engine/operation";
import { stopConsumer } from "./clients";
import { copyCluster, getMembers, readJournal, type Cluster, type ServerMachine } from "./cluster";
import { applyEvent } from "./explorer/events";
import { listViolationsAfterFinish, listViolationsAfterSuccess } from "./invariants";
import { sampleCases } from "./sample";

const findScenario = (title: string) => SCENARIOS.find((scenario) => scenario.title === title)!;
const readOwnJournal = (cluster: Cluster, before: Cluster) =>
  readJournal(cluster.servers[0]!).slice(readJournal(before.servers[0]!).length);
const hasBegun = (journal: string, step: string) => journal.includes(`"intent","step":"${step}`);

describe.each([
  "migration (live)",
  "rollback (live)",
  "migration (live, with a consumer and no forwarding)",
  "migration (snapshot, with a consumer)",
])("a %s that is cancelled", (title) => {
  const scenario = findScenario(title);

  async function runUntilCancelled(isDue: (journal: string, cluster: Cluster) => boolean) {
    const before = await prepareCluster(scenario);
    const cluster = copyCluster(before);
    const cancellation = new AbortController();
    let wasFrozen = false;
    const failure = await runPulumiUp(cluster, {
      ...scenario,
      active: scenario.to,
      cancelled: cancellation.signal,
      atCrashPoint() {
        wasFrozen ||= cluster.servers.some(({ process }) => process?.isFrozen);
        if (isDue(readOwnJournal(cluster, before), cluster)) cancellation.abort();
      },
    });
    return { before, cluster, failure, wasFrozen };
  }

  test.each(["seed", "arm "])("at the step %s is undone without a freeze", async (step) => {
    const { cluster, failure, wasFrozen } = await runUntilCancelled((journal) => hasBegun(journal, step));
    expect([failure, wasFrozen]).toEqual([expect.stringContaining("[cancelled-move-undone]"), false]);
    expect(
      listViolationsAfterSuccess(cluster, { ...scenario, active: getOppositeSide(scenario.to) }),
    ).toEqual([]);
  });

  test("after the freeze is finished", async () => {
    const { before, cluster, failure } = await runUntilCancelled((_, { servers }) =>
      servers.some(({ process }) => process?.isFrozen),
    );
    expect(
      failure ?? listViolationsAfterFinish(cluster, { ...scenario, active: scenario.to }, before),
    ).toEqual([]);
  });
});

test("a cancellation does not stop the automatic rollback after a failed repointing", async () => {
  const scenario = findScenario("migration (live, with a consumer and no forwarding)");
  const cluster = await prepareCluster(scenario);
  const cancellation = new AbortController();
  const [{ address }] = getMembers(cluster, "target") as [ServerMachine];
  const failure = await runPulumiUp(cluster, {
    ...scenario,
    active: "target",
    configure: (args) => ({ ...args, onFailure: "rollBack" }),
    cancelled: cancellation.signal,
    atCrashPoint() {
      // The consumer crashes whenever it is started on the target.
      if (!cluster.consumer.process?.servers.some((server) => server.startsWith(`${address}:`))) return;
      stopConsumer(cluster);
      cancellation.abort();
    },
  });
  expect(failure).toContain("[rolled-back]");
  expect(listViolationsAfterSuccess(cluster, { ...scenario, active: "source" })).toEqual([]);
});

/** Lists the states in which a kill would leave the hosts, from the arming until the commit is done. */
async function listKilledStates(scenario: Scenario, before: Cluster): Promise<Cluster[]> {
  const cluster = copyCluster(before);
  const killed: Cluster[] = [];
  const atCrashPoint = () => {
    const journal = readOwnJournal(cluster, before);
    if (hasBegun(journal, "arm ") && !journal.includes('"done","step":"commit"'))
      killed.push(copyCluster(cluster));
  };
  expect(await runUpWithClients(cluster, scenario, { active: scenario.to, atCrashPoint })).toBeUndefined();
  return killed;
}

test.each(SCENARIOS)("recover resumes writes after a $title is killed in its cutover", async (scenario) => {
  const before = await prepareCluster(scenario);
  const killed = await listKilledStates(scenario, before);
  const isCommitted = (state: Cluster) => hasBegun(readOwnJournal(state, before), "commit");
  const [pinned, committed] = [killed.findLast((state) => !isCommitted(state))!, killed.find(isCommitted)!];
  for (const state of new Set([pinned, committed, ...sampleCases(killed, 2)])) {
    const cluster = copyCluster(state);
    const active = isCommitted(state) ? scenario.to : getOppositeSide(scenario.to);
    const failure = await runRecover(cluster, { ...scenario, active: scenario.to });
    // Only up repoints a consumer, and resumes its writers afterwards.
    const awaitsRepointing = isCommitted(state) && scenario.hasConsumer;
    expect(failure).toEqual(
      awaitsRepointing
        ? expect.stringMatching(/is not repointed[^]*ZooKeeper accepts writes.*run pulumi up/)
        : undefined,
    );
    if (!awaitsRepointing) expect(listViolationsAfterSuccess(cluster, { ...scenario, active })).toEqual([]);
    if (state !== pinned && state !== committed) continue;
    const error = await runUpWithClients(cluster, scenario, { active: scenario.to });
    expect(error ?? listViolationsAfterFinish(cluster, { ...scenario, active: scenario.to }, before)).toEqual(
      [],
    );
  }
});

describe("recover", () => {
  const scenario = findScenario("migration (live)");
  const command = { ...scenario, active: "target" as const };

  test("returns to the source if the target has failed before the commit opened it", async () => {
    const before = await prepareCluster(scenario);
    const killed = await listKilledStates(scenario, before);
    const cluster = killed.find((state) => hasBegun(readOwnJournal(state, before), "commit"))!;
    applyEvent(cluster, { name: "break", args: getMembers(cluster, "target").map(({ name }) => name) });
    expect(
      (await runRecover(cluster, command)) ??
        listViolationsAfterSuccess(cluster, { ...scenario, active: "source" }),
    ).toEqual([]);
  });

  test("leaves a move that has paused nothing to be resumed", async () => {
    const before = await prepareCluster(scenario);
    const cluster = copyCluster(before);
    let killed: Cluster | undefined;
    const atCrashPoint = () =>
      hasBegun(readOwnJournal(cluster, before), "replicate") && (killed ??= copyCluster(cluster));
    await runPulumiUp(cluster, { ...command, atCrashPoint });
    const journal = readJournal(killed!.servers[0]!);
    expect([await runRecover(killed!, command), readJournal(killed!.servers[0]!)]).toEqual([
      undefined,
      journal,
    ]);
  });

  test("fails if writes are down for another reason", async () => {
    const cluster = await prepareCluster(scenario);
    applyEvent(cluster, { name: "break", args: ["zk-old1", "zk-old2"] });
    expect(await runRecover(cluster, command)).toMatch(/ensemble-not-serving[^]*\[writes-not-recovered\]/);
  });
});
