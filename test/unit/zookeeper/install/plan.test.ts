/** The plan installs servers on empty hosts, and changes running servers without ever losing the quorum. */
import { describeSteps } from "../../../../core/engine/plan-text";
import { configFiles } from "../../../../core/zookeeper/config/config-files";
import type { EnsembleInput } from "../../inputs";
import type { ServerState } from "../../../../core/zookeeper/steps/install/observe";
import { driftOf, planEnsemble } from "../../../../core/zookeeper/steps/install/plan";
import { ensemble, hosts } from "../samples";

const empty = (name: string): ServerState => ({
  name,
  javaMajor: 17,
  unpacked: false,
  mode: "down",
  files: new Map(),
  data: { name, hasLog: false, isRunning: false },
});

/** Builds the state of a server that was installed with `input`. */
function installed(name: string, mode: ServerState["mode"], input: Partial<EnsembleInput> = {}): ServerState {
  const files = configFiles(ensemble(input), name, 17).map(({ path, content }) => [path, content] as const);
  const servingZxid = mode === "leader" || mode === "follower" ? 0x200000009n : undefined;
  const isRunning = servingZxid !== undefined || mode === "no quorum";
  const data = { name, hasLog: true, fileZxid: 0x200000001n, servingZxid, isRunning };
  return { name, javaMajor: 17, unpacked: true, mode, files: new Map(files), data };
}

/**
 * Builds the state of an installed server whose data directories were emptied, `myid` included.
 * @param snapshot the zxid of a snapshot that remains
 */
function wiped(name: string, mode: ServerState["mode"] = "down", snapshot?: bigint): ServerState {
  const state = installed(name, mode);
  const files = new Map([...state.files].filter(([path]) => mode !== "down" || !path.endsWith("/myid")));
  return { ...state, files, data: { ...state.data, hasLog: false, fileZxid: snapshot } };
}

const three = (make: (name: string) => ServerState) => ({
  servers: ["zk-new1", "zk-new2", "zk-new3"].map(make),
});

test("prepares all servers concurrently and starts them together if none is running", () => {
  const plan = planEnsemble(ensemble(), three(empty));
  const all = "zk-new1, zk-new2, zk-new3";
  expect(describeSteps(plan).map((line) => line.replace(/ {2,}/g, "  "))).toEqual([
    expect.stringMatching(`^01 ${all}  receive /srv/.*, check its SHA-512`),
    expect.stringMatching(
      `^02 ${all}  unpack into /opt/zookeeper/apache-zookeeper-3.7.1-bin, run as zookeeper`,
    ),
    expect.stringMatching(`^03 ${all}  write zoo.cfg, java.env, log4j.properties, myid`),
    expect.stringMatching(`^04 ${all}  start  undo: stop`),
    "05 zk-new1  wait for one leader and 2 synced followers",
    expect.stringMatching(`^06 ${all}  metrics answer on port 7000`),
  ]);
});

test("plans nothing and reports no drift if the servers are up to date", () => {
  const observed = three((name) => installed(name, name === "zk-new2" ? "leader" : "follower"));
  expect(planEnsemble(ensemble(), observed).stages).toEqual([]);
  expect(driftOf(ensemble(), observed)).toEqual([]);
});

test("rolls out a change one server at a time, the leader last, and waits for all to join in between", () => {
  const observed = three((name) => installed(name, name === "zk-new1" ? "leader" : "follower"));
  const plan = planEnsemble(ensemble({ tickTime: 3000 }), observed);
  expect(plan.stages.every((stage) => stage.steps.length === 1)).toBe(true);
  const ids = plan.stages.map((stage) => stage.steps[0]!.id);
  expect(ids).toEqual([
    "joined zk-new1 zk-new2 zk-new3",
    ...["zk-new2", "zk-new3", "zk-new1"].flatMap((name) => [
      `stop ${name}`,
      `configure ${name}`,
      `start ${name}`,
      `joined after ${name}`,
    ]),
  ]);
});

test("stops and changes a server that does not answer on its own, because it may be serving", () => {
  const observed = three((name) => installed(name, name === "zk-new1" ? "no answer" : "follower"));
  const { stages } = planEnsemble(ensemble({ tickTime: 3000 }), observed);
  expect(stages.slice(1, 4).map(({ steps }) => steps.map(({ id }) => id))).toEqual([
    ["stop zk-new1"],
    ["configure zk-new1"],
    ["start zk-new1"],
  ]);
  expect(driftOf(ensemble(), observed)).toEqual(["zk-new1: runs, and does not answer srvr"]);
});

test("changes only the server and the file that differ", () => {
  const changed = (name: string) => (name === "zk-new3" ? { jvm: { maxHeap: "9g" } } : {});
  const observed = three((name) =>
    installed(name, name === "zk-new2" ? "leader" : "follower", changed(name)),
  );
  const steps = planEnsemble(ensemble(), observed).stages.flatMap((stage) => stage.steps);
  expect(steps.map(({ host, description }) => [host, description])).toEqual([
    ["zk-new1", "wait for one leader and 2 synced followers"],
    ["zk-new3", "stop (follower)"],
    ["zk-new3", "write java.env"],
    ["zk-new3", "start"],
    ["zk-new3", "wait for one leader and 2 synced followers"],
  ]);
  expect(driftOf(ensemble(), observed)).toEqual([
    expect.stringMatching(/^zk-new3: .*java\.env was changed$/),
  ]);
});

test("rewrites the files that name logDir when it changes", () => {
  const observed = three((name) => installed(name, name === "zk-new1" ? "leader" : "follower"));
  const { stages } = planEnsemble(ensemble({ logDir: "/var/log/zk" }), observed);
  expect(stages[2]!.steps[0]).toMatchObject({
    id: "configure zk-new2",
    description: "write java.env, log4j.properties",
  });
});

test("repairs a stopped server first, because the quorum needs it", () => {
  const observed = {
    servers: [installed("zk-new1", "leader"), installed("zk-new2", "follower"), empty("zk-new3")],
  };
  const plan = planEnsemble(ensemble({ tickTime: 3000 }), observed);
  expect(plan.stages.map((stage) => stage.steps[0]!.id).slice(0, 7)).toEqual([
    "fetch zk-new3",
    "unpack zk-new3",
    "joined zk-new1 zk-new2",
    "configure zk-new3",
    "start zk-new3",
    "joined zk-new1 zk-new2 zk-new3",
    "metrics zk-new3",
  ]);
  expect(plan.stages[7]!.steps[0]!.id).toBe("stop zk-new2");
  expect(driftOf(ensemble(), observed)).toContain("zk-new3: not running");
});

/** Plans the ensemble, and returns one line of step ids for each stage. */
function stagesOf(zooCfg: EnsembleInput["zooCfg"], servers: readonly ServerState[]): string[] {
  const { stages } = planEnsemble(ensemble({ zooCfg }), { servers });
  return stages.map(({ steps }) => steps.map(({ id }) => id).join(", "));
}

test("starts all stopped servers before waiting for a quorum", () => {
  const stages = stagesOf({}, [
    installed("zk-new1", "down"),
    installed("zk-new2", "down"),
    installed("zk-new3", "no quorum", { tickTime: 3000 }),
  ]);
  expect(stages).toEqual([
    "stop zk-new3",
    "configure zk-new3",
    "start zk-new1, start zk-new2, start zk-new3",
    "joined zk-new1 zk-new2 zk-new3",
    "metrics zk-new1, metrics zk-new2, metrics zk-new3",
  ]);
});

describe("members that have lost their data", () => {
  const isStart = (stage: string) => !stage.startsWith("metrics");

  test("join one at a time after the member with data, and get their myid only when it is their turn", () => {
    const stages = stagesOf({}, [wiped("zk-new1"), wiped("zk-new2"), installed("zk-new3", "down")]);
    expect(stages.filter(isStart)).toEqual([
      "start zk-new3",
      "configure zk-new1",
      "start zk-new1",
      "joined zk-new3 zk-new1",
      "configure zk-new2",
      "start zk-new2",
      "joined zk-new1 zk-new2 zk-new3",
    ]);
  });

  test("are stopped if they run without a leader, so that they cannot elect an outdated member", () => {
    const stages = stagesOf({}, [
      wiped("zk-new1", "no quorum", 0n),
      installed("zk-new2", "down"),
      installed("zk-new3", "down"),
    ]);
    expect(stages.filter(isStart)).toEqual([
      "stop zk-new1",
      "start zk-new2, start zk-new3",
      "joined zk-new2 zk-new3",
      "start zk-new1",
      "joined zk-new1 zk-new2 zk-new3",
    ]);
  });

  test("wait for a member that is still loading its data", () => {
    const stages = stagesOf({}, [wiped("zk-new1"), wiped("zk-new2"), installed("zk-new3", "no answer")]);
    expect(stages.slice(0, 3)).toEqual(["await zk-new3", "configure zk-new1", "start zk-new1"]);
  });

  test("start after the member with the newest snapshot if no log is left", () => {
    const stages = stagesOf({}, [
      wiped("zk-new1"),
      wiped("zk-new2", "down", 0x100000005n),
      wiped("zk-new3", "down", 0x200000005n),
    ]);
    expect(stages.filter((stage) => stage.startsWith("start"))).toEqual([
      "start zk-new3",
      "start zk-new2",
      "start zk-new1",
    ]);
  });

  test("are not awaited in an ensemble of five until enough are started for a quorum", () => {
    const names = ["zk1", "zk2", "zk3", "zk4", "zk5"];
    const input = { hosts: hosts(names, "10.0.0.21") };
    const servers = names.map((name) => ({
      ...installed(name, "down", input),
      ...(name !== "zk5" && { data: empty(name).data }),
    }));
    const ids = planEnsemble(ensemble(input), { servers }).stages.map(({ steps }) => steps[0]!.id);
    expect(ids.slice(0, 5)).toEqual([
      "start zk5",
      "start zk1",
      "start zk2",
      "joined zk5 zk1 zk2",
      "start zk3",
    ]);
  });
});

/** With this setting a server runs, but cannot join peers that do not use TLS. */
const TLS = { sslQuorum: "true" };

test("waits for a server that a change keeps from joining before it stops another", () => {
  const stages = stagesOf(TLS, [
    installed("zk-new1", "no quorum", { zooCfg: TLS }),
    installed("zk-new2", "leader"),
    installed("zk-new3", "follower"),
  ]);
  expect(stages.slice(0, 2)).toEqual(["joined zk-new1 zk-new2 zk-new3", "stop zk-new3"]);
});

test("waits for a server without a quorum even if its configuration is up to date", () => {
  const stages = stagesOf(TLS, [
    installed("zk-new1", "no quorum", { zooCfg: TLS }),
    installed("zk-new2", "leader", { zooCfg: TLS }),
    installed("zk-new3", "follower", { zooCfg: TLS }),
  ]);
  expect(stages).toEqual(["joined zk-new1 zk-new2 zk-new3"]);
});

test("repairs the server that cannot join first once the argument is reverted", () => {
  const stages = stagesOf({ maxClientCnxns: "60" }, [
    installed("zk-new1", "no quorum", { zooCfg: TLS }),
    installed("zk-new2", "leader"),
    installed("zk-new3", "follower"),
  ]);
  expect(stages.slice(0, 6)).toEqual([
    "stop zk-new1",
    "configure zk-new1",
    "start zk-new1",
    "joined zk-new1 zk-new2 zk-new3",
    "metrics zk-new1",
    "stop zk-new3",
  ]);
});

test("prepares servers that are to stay down without starting or awaiting them", () => {
  const changed = ensemble({ tickTime: 3000 });
  const left = (...modes: ServerState["mode"][]) => {
    const servers = modes.map((mode, index) => installed(`zk-new${index + 1}`, mode));
    return planEnsemble(changed, { servers }, true).stages.map(({ steps }) =>
      steps.map(({ id }) => id).join(", "),
    );
  };
  expect(left("down", "down", "down")).toEqual(["configure zk-new1, configure zk-new2, configure zk-new3"]);
  expect(left("down", "down", "no quorum")).toEqual([
    "stop zk-new3",
    "configure zk-new1, configure zk-new2, configure zk-new3",
    "start zk-new3",
    "metrics zk-new3",
  ]);
  expect(left("leader", "follower", "follower")).toContain("joined after zk-new1");
  expect(
    planEnsemble(
      ensemble(),
      three((name) => installed(name, "down")),
      true,
    ).stages,
  ).toEqual([]);
});

test("repairs all servers together if the ensemble never had a quorum", () => {
  const stages = stagesOf(
    {},
    ["zk-new1", "zk-new2", "zk-new3"].map((name) => installed(name, "no quorum", { zooCfg: TLS })),
  );
  expect(stages.slice(2, 4)).toEqual([
    "start zk-new1, start zk-new2, start zk-new3",
    "joined zk-new1 zk-new2 zk-new3",
  ]);
});

test("gives steps unique ids when some servers are repaired and others are rolled", () => {
  const { stages } = planEnsemble(ensemble({ tickTime: 3000 }), {
    servers: [empty("zk-new1"), installed("zk-new2", "leader"), installed("zk-new3", "no quorum")],
  });
  const ids = stages.flatMap(({ steps }) => steps.map(({ id }) => id));
  expect(new Set(ids).size).toBe(ids.length);
});

test("builds the same plan from the same facts, with unique step ids", () => {
  const observed = three(empty);
  expect(planEnsemble(ensemble(), observed)).toEqual(planEnsemble(ensemble(), observed));
  const ids = planEnsemble(ensemble(), observed).stages.flatMap(({ steps }) => steps.map(({ id }) => id));
  expect(new Set(ids).size).toBe(ids.length);
});
