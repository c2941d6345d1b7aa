/**
 * With forwarding, kills `pulumi up` before and after every write to its journal that follows the cutover. The consumer
 * must keep serving while the operator stays away, and a later `up` must finish the move or reverse it.
 */
import { prepareCluster, runUpWithClients, type Scenario } from "../scenarios";
import { runPulumiUp, runStatus } from "../operator";
import type { ActiveSide } from "../../../../core/engine/operation";
import { DialFailed } from "../../../../core/host/contract";
import { ModelHost } from "../model-host";
import { writeAsConsumer } from "../clients";
import { copyCluster, getClientAddresses, SIDES, type Cluster, type ReplicaMachine } from "../cluster";
import { listViolationsAfterFinish, settleCluster } from "../invariants";
import { readConfiguredServers, REPLICA_PROGRAMS } from "../replicas";
import { sampleCases } from "../sample";

const META_LEVEL = "lively";

const SCENARIOS = REPLICA_PROGRAMS.flatMap((replicas) =>
  SIDES.map((to): Scenario => ({
    ...{ title: `${replicas}, towards the ${to}`, to, replicas },
    ...{ strategy: "live", hasConsumer: false, forwards: true, surroundings: "eager" },
  })),
);

function findConnectedSide({ servers }: Cluster, { process }: ReplicaMachine) {
  return servers.find(({ name }) => name === process?.connection?.server)?.side;
}

/** Lets each replica write once, and lists what is wrong. A replica that was just restarted may still be catching up. */
function listServiceViolations(cluster: Cluster, active: ActiveSide): string[] {
  settleCluster(cluster);
  const silent = cluster.replicas.filter((replica) => {
    const { acknowledged } = cluster;
    writeAsConsumer(cluster, replica);
    return findConnectedSide(cluster, replica) !== active || cluster.acknowledged === acknowledged;
  });
  return [...cluster.violations, ...silent.map(({ name }) => `${name} cannot write on the ${active}`)];
}

function findPrimaryMeta({ replicas }: Cluster): ReplicaMachine | undefined {
  return replicas.find(({ meta, isController }) => meta && isController);
}

function listUnfinishedWork(cluster: Cluster, scenario: Scenario, before: Cluster): string[] {
  const wanted = getClientAddresses(cluster, scenario.to).join();
  const stale = cluster.replicas.filter(
    (replica) =>
      replica.process!.servers.join() !== wanted || readConfiguredServers(replica).join() !== wanted,
  );
  const level = findPrimaryMeta(cluster)?.meta?.level ?? META_LEVEL;
  return [
    ...listViolationsAfterFinish(cluster, { ...scenario, active: scenario.to }, before),
    ...listServiceViolations(cluster, scenario.to),
    ...stale.map(({ name }) => `${name} is not repointed`),
    ...(level === META_LEVEL ? [] : [`the meta level is ${level}`]),
  ];
}

describe.each(SCENARIOS)("$title", (scenario) => {
  let before: Cluster;
  let finished: Cluster;
  /** The states from the moment at which any replica has reached the destination. */
  const killed: Cluster[] = [];

  beforeAll(async () => {
    before = await prepareCluster(scenario);
    // A meta level exists only in the primary's memory, so the run has to carry it over.
    const primary = findPrimaryMeta(before);
    if (primary) primary.meta = { ...primary.meta!, level: META_LEVEL };
    finished = copyCluster(before);
    const isCutOver = () =>
      finished.replicas.some((replica) => findConnectedSide(finished, replica) === scenario.to);
    const atCrashPoint = () => (killed.length > 0 || isCutOver()) && killed.push(copyCluster(finished));
    expect(await runUpWithClients(finished, scenario, { active: scenario.to, atCrashPoint })).toBeUndefined();
  });

  test("an uninterrupted run restarts each replica once, unless it can reload", () => {
    expect(listUnfinishedWork(finished, scenario, before)).toEqual([]);
    const restarts = finished.replicas.map(
      (replica, index) => replica.restarts - before.replicas[index]!.restarts,
    );
    expect(restarts).toEqual(scenario.replicas === "ClickHouse 25.8" ? [0, 0, 0] : [1, 1, 1]);
  });

  test("every replica keeps writing after a kill at any point after the cutover", () => {
    expect(killed.length).toBeGreaterThan(20);
    const findings = killed.flatMap((state, point) =>
      listServiceViolations(copyCluster(state), scenario.to).map((finding) => `point ${point}: ${finding}`),
    );
    expect(findings).toEqual([]);
  });

  test("a later up finishes the move, or reverses it", async () => {
    const cases = SIDES.flatMap((active) => killed.map((state, point) => ({ state, point, active })));
    const findings = [];
    for (const { state, point, active } of sampleCases(cases, 4)) {
      const next = copyCluster(state);
      const error = await runUpWithClients(next, scenario, { active });
      const wrong = error ? [error] : listUnfinishedWork(next, { ...scenario, to: active }, before);
      if (wrong.length > 0)
        findings.push(`killed at point ${point}, then active: ${active}: ${wrong.join("; ")}`);
    }
    expect(findings).toEqual([]);
  });
});

afterEach(() => jest.restoreAllMocks());

test("the run and status name a ClickHouse server that does not come back after the cutover", async () => {
  const scenario = SCENARIOS.find(({ title }) => /^clickhouse.*target/i.test(title))!;
  const command = { ...scenario, active: scenario.to };
  const cluster = await prepareCluster(scenario);
  const replica = cluster.replicas[0]!;
  const lines: string[] = [];
  const log = (line: string) => lines.push(line);
  const dial = Reflect.get(ModelHost.prototype, "dial");
  jest.spyOn(ModelHost.prototype, "dial").mockImplementation(async function (this: ModelHost, port, address) {
    if (
      this.name === replica.name &&
      port === 8123 &&
      lines.some((line) => line.includes("was unavailable for"))
    )
      throw new DialFailed(this.name, "refused", {
        reason: "nothing listens on port 8123",
        fix: "Start it.",
      });
    return dial.call(this, port, address);
  });
  expect(await runPulumiUp(cluster, { ...command, log })).toContain("[clickhouse-not-restarted]");
  expect(lines.join("\n")).toMatch(
    /ClickHouse is not writable yet[^]*does not answer since its restart.*Waiting [0-4] s more/,
  );
  const status = await runStatus(cluster, command);
  expect(status.pauses).toContainEqual(expect.objectContaining({ host: replica.name, bound: "at least" }));
  const findings = status.findings.map(({ text }) => text).join("\n");
  expect(findings).toContain(`${replica.name}: ClickHouse does not answer`);
  expect(findings).toMatch(/is not repointed yet[^]*the repointing of \S+ has not finished/);
});
