/** Tests suspending the expiry of containers and TTL znodes at start, and the restarts that resume it. */
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { toEnsemble } from "../../../../core/zookeeper/server/build-ensemble";
import {
  readExpiryScript,
  restartWithExpiryMode,
  type Expiry,
} from "../../../../core/zookeeper/server/expiry";
import { startScript } from "../../../../core/zookeeper/server/start-server";
import { awaitStopScript, stopScript } from "../../../../core/zookeeper/server/stop-server";
import { start, startStep } from "../../../../core/zookeeper/steps/service/start";
import { fakeDataDirectory } from "../../data-files";
import { createTestContext, fakeEnsemble, FakeRuntime } from "../../runtime";
import { createShellHost } from "../../shell";
import { createFakeServerSocket, type FakeServerState } from "../fake-client-port";
import { buildEnsembleArgs } from "../samples";
import { resumeExpiry, resumeExpiryStep } from "../../../../core/zookeeper/steps/service/resume-expiry";

const FLAG = "-Dznode.container.checkIntervalMs=2147483647";

describe("the start script, in a real shell with a fake systemctl", () => {
  const server = { dataDir: "/nonexistent", port: 1 };
  let units: string;
  beforeEach(() => (units = mkdtempSync(join(tmpdir(), "units-"))));
  afterEach(() => rmSync(units, { recursive: true }));

  /** @returns the calls of systemctl, and the drop-ins that it had loaded when the unit was started */
  async function runStartScript(expiry: Expiry, { unitEnvironment = "", exitCode = 0 } = {}) {
    const systemctl = `systemctl() {
      echo "$1" >> ${units}/calls
      case $1 in
        daemon-reload) cat ${units}/zk.service.d/* > ${units}/loaded 2>/dev/null || true ;;
        show) echo "Environment=${unitEnvironment}" ;;
        start) cat ${units}/loaded 2>/dev/null; return ${exitCode} ;;
      esac
    }`;
    const render: typeof startScript.render = (params) => {
      const { text, args } = startScript.render(params);
      return { text: text.replaceAll("/run/systemd/system", units), args };
    };
    const startedWith = await createShellHost("zk1", systemctl).exec(
      { ...startScript, render },
      {
        ...server,
        startCommand: "systemctl start zk.service",
        systemdUnit: "zk.service",
        suspendsExpiry: expiry === "suspended",
      },
    );
    return { startedWith, calls: readFileSync(join(units, "calls"), "utf8") };
  }

  test("gives the flag to the server's unit alone, and only for that start", async () => {
    const { startedWith, calls } = await runStartScript("suspended");
    expect(startedWith).toBe(`[Service]\nEnvironment=_JAVA_OPTIONS=${FLAG}\n`);
    expect(calls).not.toContain("set-environment");
    expect(readFileSync(join(units, "loaded"), "utf8")).toBe("");
  });

  test("removes the drop-in and keeps the exit code if the start fails", async () => {
    await expect(runStartScript("suspended", { exitCode: 5 })).rejects.toMatchObject({ exitCode: 5 });
    expect(existsSync(join(units, "zk.service.d"))).toBe(false);
  });

  test("removes a drop-in that a killed shell has left before a normal start", async () => {
    mkdirSync(join(units, "zk.service.d"));
    for (const file of ["zk.service.d/pulumi-zookeeper-expiry.conf", "loaded"])
      writeFileSync(join(units, file), FLAG);
    expect((await runStartScript("normal")).startedWith).toBe("");
  });

  test("does not replace the unit's own _JAVA_OPTIONS", async () => {
    expect((await runStartScript("suspended", { unitEnvironment: "_JAVA_OPTIONS=-Xmx8g" })).startedWith).toBe(
      "",
    );
  });

  test("passes the flag to a start command that is not a unit", async () => {
    const params = { ...server, startCommand: "printenv _JAVA_OPTIONS", suspendsExpiry: true };
    expect(await createShellHost("zk1").exec(startScript, params)).toContain(FLAG);
  });
});

test("the unit is known for an installed ensemble, and for a discovered one with commands of its own", () => {
  const supervisors = { zk1: { kind: "systemd", unit: "zk.service", restarts: true } } as const;
  expect(fakeEnsemble("source", ["zk1"], { supervisors }).getCommands("zk1").systemdUnit).toBe("zk.service");
  expect(
    toEnsemble("target", buildEnsembleArgs({ service: "systemd" })).getCommands("zk-new1").systemdUnit,
  ).toBe("zookeeper.service");
});

/** Sets up fake servers zk1, zk2, … that keep their role across a restart. The running servers start with `expiry`. */
function setUpFakeServers(states: readonly FakeServerState[], expiry: Expiry) {
  const names = states.map((_, index) => `zk${index + 1}`);
  const runtime = new FakeRuntime(names).withArguments({ ensemble: (side) => fakeEnsemble(side, names) });
  const expiries = new Map<string, Expiry>();
  const restarted: string[] = [];
  for (const [index, state] of states.entries()) {
    const host = runtime.host(names[index]!);
    if (state !== "stopped") expiries.set(host.name, expiry);
    host.dial = async () =>
      createFakeServerSocket(
        !expiries.has(host.name) ? "stopped" : state === "stopped" ? "no quorum" : state,
      );
    fakeDataDirectory(host)
      .on(stopScript, () => {
        expiries.delete(host.name);
        restarted.push(host.name);
        return undefined;
      })
      .on(awaitStopScript, () => ({ isStillRunning: false }))
      .on(startScript, ({ suspendsExpiry }) => {
        expiries.set(host.name, suspendsExpiry ? "suspended" : "normal");
        return "";
      })
      .on(readExpiryScript, () => expiries.get(host.name));
  }
  return { runtime, ensemble: runtime.ensemble("target"), expiries, restarted };
}

test.each<[string, Expiry, boolean, true | undefined]>([
  ["replicates a tree with containers", "suspended", true, true],
  ["replicates a tree without containers", "normal", true, undefined],
  ["does not replicate", "normal", false, true],
])("a server that %s is started with %s expiry", async (_, expected, isReplicating, hasExpiring) => {
  const { runtime, ensemble, expiries } = setUpFakeServers(["stopped"], "normal");
  const sums = { znodes: 5, digest: "1", aclDigest: "1" };
  const distributed = { ...sums, name: "snapshot.1", lastZxid: "1", hasExpiring };
  const context = createTestContext(startStep(ensemble, { name: "zk1" }, { isReplicating }), runtime);
  await start.handler.apply({ ...context, has: (id) => id === "seed", result: () => distributed });
  expect(expiries.get("zk1")).toBe(expected);
});

test.each<[readonly FakeServerState[], readonly string[]]>([
  [
    ["leader", "follower", "follower"],
    ["zk2", "zk3", "zk1"],
  ],
  [
    ["leader", "follower", "follower", "follower", "stopped"],
    ["zk2", "zk3", "zk4", "zk1"],
  ],
  [
    ["leader", "follower"],
    ["zk2", "zk1"],
  ],
  [["leader", "follower", "stopped"], []],
  [["leader", "follower", "stopped", "observer", "observer"], []],
])("resuming the expiry on %j restarts %j", async (states, expected) => {
  const { ensemble, restarted } = setUpFakeServers(states, "suspended");
  await restartWithExpiryMode(ensemble, "normal", () => undefined);
  expect(restarted).toEqual(expected);
});

test("a replicating ensemble is restarted even without a server to spare, since it has no clients", async () => {
  const { ensemble, restarted } = setUpFakeServers(["leader", "follower", "stopped"], "normal");
  await restartWithExpiryMode(ensemble, "suspended", () => undefined);
  expect(restarted).toEqual(["zk2", "zk1"]);
});

test("restarts that would cost the quorum are postponed with a warning, and stay due", async () => {
  const { runtime, ensemble } = setUpFakeServers(["leader", "follower", "stopped"], "suspended");
  const log = jest.fn();
  const context = { ...createTestContext(resumeExpiryStep(ensemble, ["zk1", "zk2"]), runtime), log };
  await resumeExpiry.handler.apply(context);
  expect(await resumeExpiry.handler.observe({ ...context, applied: true })).toMatchObject({ done: true });
  expect(log.mock.calls).toEqual([
    [expect.stringMatching(/restart of zk1, zk2 is postponed.*run pulumi up/)],
  ]);
  expect(await resumeExpiry.handler.observe(context)).toMatchObject({ done: false });
});
