/** The verification that ends every operation, on fake hosts whose ports can answer differently to other hosts. */
import { fake, buildMigrationArgs, buildHistoryAfterMove, NEW, OLD, setServerState } from "./fake-migration";
import { listSteps } from "../../../core/engine/step";
import { readHistory, type History } from "../../../core/migration/state/history";
import { planMoveOffline } from "../../../core/migration/plan/offline";
import { requireOutcomeVerified } from "../../../core/migration/verification/require-outcome";
import { verifyMigration } from "../../../core/migration/verification/verification";
import { toMigrationSession } from "../../../core/migration/session/open";
import type { Session } from "../../../core/migration/session/session";
import { DialFailed } from "../../../core/host/contract";
import { readForwardingStateScript } from "../../../core/host/firewall/forwarding";
import { parseSrvr } from "../../../core/zookeeper/protocol/four-letter-words/answers";
import { awaitStopScript } from "../../../core/zookeeper/server/stop-server";
import { buildFakeRun } from "../engine/fake-execution";
import { SRVR_3_4_14 } from "../host/fourlw-recorded";
import { createFakeServerSocket, type FakeServerState } from "../zookeeper/fake-client-port";
import { RESERVED_ADDRESS } from "../../../core/host/firewall";

const SERVED_ZXID = parseSrvr(SRVR_3_4_14).zxid!;
const ADDRESSES = new Map(
  [...OLD, ...NEW].map((name) => [`10.0.0.${OLD.includes(name) ? 1 : 2}${name.at(-1)}`, name]),
);

beforeEach(() => {
  const network = new Map([...ADDRESSES].map(([address, name]) => [address, fake.runtime.host(name)]));
  for (const host of fake.runtime.hosts.values()) host.network = network;
  setServerState(OLD, "stopped");
  setServerState(NEW, "serving");
  fake.runtime.expectForwarding();
  for (const name of OLD) fakeForwarding(name, "follower");
});

/** Makes an old host report an intact forwarding. Its own server is stopped, and its address answers as given. */
function fakeForwarding(name: string, answer: FakeServerState): void {
  fake.runtime.host(name).on(readForwardingStateScript, () => "kept" as const).dial = async (
    _port,
    address,
  ) => createFakeServerSocket(address === RESERVED_ADDRESS ? "stopped" : answer);
}

async function listVerificationFindings(
  history: History = buildHistoryAfterMove(buildMigrationArgs()),
  change: object = {},
) {
  const { findings } = await verifyMigration({
    runtime: fake.runtime,
    args: buildMigrationArgs(change),
    history,
  });
  return findings.map(({ level, text }) => `${level}: ${text}`);
}

/** Simulates the firewall rule of a replicating server, which is reachable only at the reserved address. */
function closeClientPort(name: string, state: FakeServerState): void {
  fake.runtime.host(name).dial = async (_port, address) =>
    createFakeServerSocket(address === RESERVED_ADDRESS ? state : "stopped");
}

function setFakeServerState(name: string, state: FakeServerState): void {
  fake.runtime.host(name).dial = async () => createFakeServerSocket(state);
}

/** Makes the host unreachable for the operator only. Its server still answers other hosts. */
function disconnectHostFromOperator(name: string, state: FakeServerState): void {
  const host = fake.runtime.host(name);
  host.down = "no route";
  host.network = undefined;
  host.dial = async (_port, address) =>
    createFakeServerSocket(ADDRESSES.get(address ?? "") === name ? state : "late");
}

test("finds nothing when only the target serves", async () => {
  expect(await listVerificationFindings()).toEqual([]);
});

test("a server that its supervisor has restarted is not reported if the pending stop command ends it", async () => {
  const host = fake.runtime.host("zk-old1");
  let own: FakeServerState = "late";
  host.dial = async (_port, address) =>
    createFakeServerSocket(address === RESERVED_ADDRESS ? own : "follower");
  host.on(awaitStopScript, () => {
    own = "stopped";
    return { isStillRunning: false };
  });
  expect(await listVerificationFindings()).toEqual([]);
});

test("an old address that does not lead to the target is reported, although its host finds nothing missing", async () => {
  fakeForwarding("zk-old2", "stopped");
  expect(await listVerificationFindings()).toEqual([
    expect.stringMatching(
      /^warning: zk-old2: the target does not answer at 10.0.0.12 from zk-old1, .*10.0.0.22:2181/,
    ),
  ]);
});

test("a forwarding that is incomplete, or left on a new host, is reported", async () => {
  fake.runtime.host("zk-old1").on(readForwardingStateScript, () => "unkept" as const);
  fake.runtime.host("zk-new3").on(readForwardingStateScript, () => "left" as const);
  expect(await listVerificationFindings()).toEqual([
    expect.stringMatching(/^warning: zk-old1: nothing keeps .*pulumi up/),
    expect.stringMatching(/^warning: zk-new3: a forwarding .* is left.*pulumi up/),
  ]);
});

test("an operation reports success only after the verification, and fails on a critical finding", async () => {
  const args = buildMigrationArgs();
  const [log, run] = [jest.fn(), jest.fn()];
  const fakeSession = toMigrationSession(
    {
      runtime: fake.runtime,
      progress: { log },
      run,
      readHistory: async () => buildHistoryAfterMove(args),
    } as unknown as Session,
    args,
  );

  setServerState(NEW, "stopped");
  await expect(requireOutcomeVerified(fakeSession)).rejects.toMatchObject({
    code: "outcome-not-verified",
  });
  expect(log).not.toHaveBeenCalled();
  expect(run).not.toHaveBeenCalled();

  setServerState(NEW, "serving");
  await requireOutcomeVerified(fakeSession);
  expect(run.mock.calls).toMatchObject([[{ operation: { verified: { side: "target" } } }]]);
  expect(log).toHaveBeenCalledWith(expect.stringContaining("verified: the target accepts writes"));
});

test("a target that serves only behind its firewall rule is critical", async () => {
  for (const [index, name] of NEW.entries()) closeClientPort(name, index === 0 ? "leader" : "follower");
  expect(await listVerificationFindings()).toEqual([
    expect.stringMatching(/^critical: .*1 leader, and 0 of 3 voters open to clients.*ensemble-not-serving/),
    ...NEW.map(
      (name) => expect.stringMatching(`^warning: ${name}: \\w+, but clients cannot reach it`) as string,
    ),
  ]);
});

test("one closed server is a warning that names its address", async () => {
  closeClientPort("zk-new3", "follower");
  expect(await listVerificationFindings()).toEqual([
    expect.stringMatching(/^warning: zk-new3: .* no answer at 10\.0\.0\.23:2181/),
  ]);
});

test("two leaders are critical", async () => {
  setFakeServerState("zk-new2", "leader");
  expect(await listVerificationFindings()).toContainEqual(
    expect.stringMatching(/^critical: .*2 leaders.*ensemble-not-serving/),
  );
});

test("a server that is down while the others serve comes with advice", async () => {
  setFakeServerState("zk-new3", "stopped");
  expect(await listVerificationFindings()).toEqual([
    "warning: zk-new3: stopped; it should serve. Bring it back before another server fails",
  ]);
});

test("followers whose leader is gone do not accept writes", async () => {
  setFakeServerState("zk-new1", "stopped");
  expect((await listVerificationFindings())[0]).toMatch(/^critical: .*0 leaders, and 2 of 3 voters open/);
});

test("a server that only the operator cannot reach is observed from its peers", async () => {
  disconnectHostFromOperator("zk-new1", "leader");
  expect(await listVerificationFindings()).toEqual([]);
});

test("unreachable servers never count as serving", async () => {
  for (const name of NEW) disconnectHostFromOperator(name, "late");
  expect(await listVerificationFindings()).toEqual([
    expect.stringMatching(/^critical: .*0 of 3 voters open/),
    ...NEW.map((name) => `unknown: ${name}: unreachable; it should serve`),
  ]);
});

test("an sshd that forbids connections to other hosts does not make a server look closed", async () => {
  for (const [name, host] of fake.runtime.hosts) {
    const state = name === "zk-new1" ? "leader" : NEW.includes(name) ? "follower" : "stopped";
    host.network = undefined;
    host.dial = async (_port, address) => {
      if (!ADDRESSES.has(address ?? "")) return createFakeServerSocket(state);
      throw new DialFailed(name, "forbidden", { reason: "administratively prohibited", fix: "" });
    };
  }
  expect(await listVerificationFindings()).toEqual([]);
});

test("a source that serves again is critical, until the migration is finalized", async () => {
  setServerState(OLD, "serving");
  expect((await listVerificationFindings())[0]).toMatch(/^critical: .*source-serves-again/);

  for (const name of OLD)
    fake.runtime.host(name).dial = () => Promise.reject(new Error(`${name} was contacted`));
  expect(
    await listVerificationFindings({ ...buildHistoryAfterMove(buildMigrationArgs()), finalized: true }),
  ).toEqual([]);
});

test("a target that serves again after a rollback is critical", async () => {
  setServerState(OLD, "serving");
  const rollback = buildFakeRun({
    id: "run-2",
    plan: planMoveOffline(buildMigrationArgs(), "source"),
    outcome: "done",
  });
  expect(
    (
      await listVerificationFindings(
        readHistory([...buildHistoryAfterMove(buildMigrationArgs()).runs, rollback]),
      )
    )[0],
  ).toMatch(/^critical: .*target-serves-again/);
});

test("a target below the zxid of the cutover has lost acknowledged writes", async () => {
  const buildHistoryWithCutover = (zxid: bigint) =>
    buildHistoryAfterMove(buildMigrationArgs(), new Map([["tail", { lastZxid: "1", zxid: String(zxid) }]]));
  expect(await listVerificationFindings(buildHistoryWithCutover(SERVED_ZXID))).toEqual([]);
  expect(await listVerificationFindings(buildHistoryWithCutover(SERVED_ZXID + 1n))).toEqual([
    expect.stringMatching(/^critical: .*acknowledged-writes-missing/),
  ]);
});

test("after an undo, the source must have reached the zxid of the fence", async () => {
  for (const name of OLD) fake.runtime.host(name).on(readForwardingStateScript, () => "none" as const);
  setServerState(OLD, "serving");
  setServerState(NEW, "stopped");
  const undone = buildFakeRun({
    plan: planMoveOffline(buildMigrationArgs(), "target"),
    outcome: "undone",
    found: new Map([["data guard", { zxid: String(SERVED_ZXID + 1n) }]]),
  });
  expect(await listVerificationFindings(readHistory([undone]))).toEqual([
    expect.stringMatching(/^critical: .*acknowledged-writes-missing/),
  ]);
});

test("deferred steps are reported until a later run has completed them", async () => {
  const move = {
    ...buildHistoryAfterMove(buildMigrationArgs()).runs[0]!,
    deferred: new Set(["open zk-new3"]),
  };
  expect(await listVerificationFindings(readHistory([move]))).toEqual([
    "warning: zk-new3: these steps were deferred while it was unreachable or broken: check that client port 2181 is open. Once the host is back, run: pulumi up",
  ]);

  const steps = listSteps(move.plan).filter(({ id }) => move.deferred.has(id));
  const completion = buildFakeRun({
    id: "run-2",
    plan: { title: "", operation: { kind: "maintenance" }, stages: [{ phase: "clean up", steps }] },
    results: new Map([["open zk-new3", {}]]),
  });
  expect(await listVerificationFindings(readHistory([move, completion]))).toEqual([]);
});
