/** Tests how declared meta servers are matched with those of a healthy cluster that, like every release, reports addresses. */
import { pegasus } from "../../../core/consumers/pegasus/driver";
import { runShell } from "../../../core/consumers/pegasus/shell";
import { listSteps } from "../../../core/engine/step";
import { createFixedHttpStream } from "../clickhouse/fake-server";
import { fakeConsumerMove, NEVER_MOVED } from "../consumers/fake-move";
import { FakeRuntime } from "../runtime";
import { fakeNameResolution, formatFibTrie } from "../sockets";
import { CONFIG_PATH, fakeMeta, fakeRunningMeta } from "./fake-meta";
import { buildRecordedClusterOutput, PREAMBLE, readRecordedShellRun } from "./recorded";
import { buildPegasusArgs, createPegasusStepContext, handlers } from "./step-context";

const METAS = ["pg-meta1", "pg-meta2"];
const [FIRST, SECOND, THIRD] = ["192.0.2.41:34601", "192.0.2.42:34601", "192.0.2.43:34601"];

/** The last of `servers` leads. */
const withMetaServers = (output: string, servers: readonly string[]) =>
  output
    .replace(/^(meta_servers +: ).*/m, `$1${servers.join()}`)
    .replace(/^(primary_meta_server +: ).*/m, `$1${servers.at(-1)}`);

function createCluster({ loaded = [FIRST, SECOND], serverList = [FIRST, SECOND], release = "2.5.0" } = {}) {
  const runtime = new FakeRuntime(METAS);
  const state = buildRecordedClusterOutput("shell_cluster_info.txt", "shell_nodes_d.txt");
  const config = `[meta_server]\nserver_list = ${serverList.join()}\n[zookeeper]\nhosts_list = 10.0.0.1:2181\n`;
  for (const [index, host] of [...runtime.hosts.values()].entries()) {
    fakeMeta(host, { release, shell: () => withMetaServers(state, loaded) });
    fakeNameResolution(host, { "a.example.com": "192.0.2.41", "b.example.com": "192.0.2.42" });
    host.files.set(CONFIG_PATH, Buffer.from(config));
    const addresses = ["127.0.0.1", "172.17.0.1", `192.0.2.${41 + index}`];
    host.files.set("/proc/net/fib_trie", Buffer.concat(addresses.map(formatFibTrie)));
    host.dial = async () => createFixedHttpStream("ERR_OBJECT_NOT_FOUND");
  }
  return runtime;
}

async function observeMove(runtime: FakeRuntime, args: object = {}) {
  const move = {
    ...fakeConsumerMove(buildPegasusArgs(METAS, args), { strategy: "snapshot" }),
    past: NEVER_MOVED,
  };
  return { ...move, facts: await pegasus.observe({ ...move, runtime, operation: "move" }) };
}

async function expectOnlyProblem(runtime: FakeRuntime, code: string, args?: object) {
  const problems = pegasus.check(await observeMove(runtime, args), true);
  expect([...new Set(problems.map((problem) => problem.code))]).toEqual([code]);
  expect(JSON.stringify(problems)).not.toMatch(/recover|healthy|repair/i);
}

test.each([
  ["any address of its host", [FIRST, SECOND]],
  ["an alias in server_list", ["a.example.com:34601", "b.example.com:34601"]],
])("a meta server that is declared by name is recognized by %s", async (_, servers) => {
  const move = await observeMove(createCluster({ loaded: servers, serverList: servers }));
  expect([pegasus.check(move, true), move.facts.cluster?.primary]).toEqual([[], "pg-meta2"]);
  expect(pegasus.describe(move).impact).toContain("Pegasus 2.5.0");
});

test.each([
  [
    "a removed meta server that the leader still lists",
    { loaded: [THIRD, FIRST, SECOND] },
    "pegasus-meta-undeclared",
  ],
  ["a declared host that Pegasus does not list", { loaded: [FIRST] }, "pegasus-meta-not-listed"],
  ["a shell that reaches another cluster", { loaded: [THIRD, "192.0.2.44:34601"] }, "pegasus-metas-differ"],
  ["a onebox", { serverList: [FIRST, "a.example.com:34602", SECOND] }, "pegasus-metas-share-host"],
  [
    "a onebox on loopback",
    { serverList: ["127.0.0.1:34601", "127.0.0.1:34602"] },
    "pegasus-metas-share-host",
  ],
  ["a release before 2.0", { release: "1.12.3" }, "pegasus-release-too-old"],
])("%s has its own refusal, which does not advise a recovery", (_, cluster, code) =>
  expectOnlyProblem(createCluster(cluster), code),
);

test.each([
  ["does not start", "sed: can't read /root/src/shell/config.ini", "pegasus-shell-failed"],
  [
    "reaches no server",
    `${PREAMBLE}get cluster info failed, error=ERR_ACL_DENY\ndsn exit with code 0\n`,
    "pegasus-not-answering",
  ],
])("a shell that %s is no reason to recover running meta servers", async (_, stdout, code) => {
  const runtime = createCluster();
  runtime.host("pg-meta1").on(runShell, () => ({ code: 0, stdout, stderr: "" }));
  await expectOnlyProblem(runtime, code);
});

test("a shell that aborts on a host name, as it does before 2.4, is told to use addresses", async () => {
  const runtime = createCluster({ release: "2.3.0" });
  const stdout = "Pegasus Shell 2.3.0\n";
  runtime
    .host("pg-meta1")
    .on(runShell, () => ({ code: 0, stdout, stderr: "invalid address 'pg-meta1:34601'" }));
  expect(pegasus.check(await observeMove(runtime), true)).toMatchObject([
    { code: "pegasus-shell-failed", fix: expect.stringContaining("only IP addresses") },
  ]);
});

test("a --cluster with a mistyped meta server is refused, although the other one answers", () =>
  expectOnlyProblem(createCluster(), "pegasus-shell-omits-meta", {
    shell: `./run.sh shell --cluster ${FIRST},${THIRD}`,
  }));

test("a rollback does not stop the meta servers while the shell is broken", async () => {
  const runtime = createCluster();
  runtime
    .host("pg-meta1")
    .on(runShell, () => ({ code: 127, stdout: "", stderr: "./pegasus_shell: not found" }));
  expect(pegasus.check(await observeMove(runtime), false)).toMatchObject([{ code: "pegasus-shell-failed" }]);
});

test("a wrong configPath is the only problem reported", () =>
  expectOnlyProblem(createCluster(), "pegasus-config-missing", { configPath: "/etc/other.ini" }));

test.each([
  ["passes if it does not lead", [THIRD, FIRST, SECOND], []],
  ["is refused if it leads", [FIRST, SECOND, THIRD], ["pegasus-meta-undeclared"]],
])("a rollback without one of the meta servers %s", async (_, loaded, codes) => {
  expect(pegasus.check(await observeMove(createCluster({ loaded })), false).map(({ code }) => code)).toEqual(
    codes,
  );
});

test("a resumed step looks the names up again, for the leader and for a corrected --cluster", async () => {
  const runtime = createCluster();
  const host = runtime.host("pg-meta1");
  fakeRunningMeta(host, "10.0.1.1:2181", () =>
    withMetaServers(readRecordedShellRun("shell_cluster_info.txt").stdout, [FIRST]),
  );
  const context = createPegasusStepContext(runtime, "pg.start", {
    params: { until: "leads", metas: METAS.map((name) => ({ name, port: 34601, names: ["stale:34601"] })) },
    args: { shell: "./run.sh shell --cluster a.example.com:34601,b.example.com:34601" },
  });
  expect(await handlers["pg.start"]!.observe(context)).toMatchObject({ done: true });
  expect(host.getCalls(runShell)).toMatchObject([
    { shellCommand: "./run.sh shell --cluster a.example.com:34601" },
  ]);
});

test("the fences of two clusters on the same hosts share no step", async () => {
  const moves = await Promise.all(["a", "b"].map((name) => observeMove(createCluster(), { name })));
  const ids = listSteps({ stages: moves.flatMap(pegasus.planFence) }).map(({ id }) => id);
  expect(ids).toEqual([...new Set(ids)]);
});
