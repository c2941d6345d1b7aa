/** A stopped target with damaged files must not be assumed to be unused. */
import { checkNoZnodes } from "../../../core/zookeeper/observation/check-unused";
import { fakeEnsemble, FakeRuntime } from "../runtime";
import { encodeLog } from "../zookeeper/protocol/recorded";
import { buildServingFacts } from "../zookeeper/samples";
import { FakeDiskHost } from "../zookeeper/steps/fake-disk-host";

const DAMAGED = Buffer.alloc(40, 1);

test.each<[string, Record<string, Buffer>, boolean, string[]]>([
  ["a stopped server with an intact log", { "log.1": encodeLog(1n) }, false, []],
  ["a stopped server with a damaged log", { "log.1": DAMAGED }, false, ["target-data-unknown"]],
  ["a stopped server without a whole snapshot", { "snapshot.1": DAMAGED }, false, ["target-data-unknown"]],
  ["a damaged log of a server that serves an empty tree", { "log.1": DAMAGED }, true, []],
])("%s", async (_, files, serves, codes) => {
  const runtime = new FakeRuntime([]);
  runtime.hosts.set("zk1", new FakeDiskHost("zk1", files));
  const target = fakeEnsemble("target", ["zk1"], { dataDir: "/logs" }).withHosts(runtime);
  const logs = Object.keys(files).map((name) => ({ name, bytes: 1 }));
  const facts = buildServingFacts(target, "zk1", "standalone", {
    logs,
    ...(!serves && { answer: { kind: "refused" } }),
  });
  const problems = await checkNoZnodes(target, { servers: [facts] });
  expect(problems.map(({ code }) => code)).toEqual(codes);
});

test("a serving server's count includes an earlier copy, so it cannot make up for a damaged log", async () => {
  const runtime = new FakeRuntime([]);
  runtime.hosts.set("zk1", new FakeDiskHost("zk1", { "log.1": DAMAGED }));
  const target = fakeEnsemble("target", ["zk1"], { dataDir: "/logs" }).withHosts(runtime);
  const facts = buildServingFacts(target, "zk1", "standalone", { logs: [{ name: "log.1", bytes: 1 }] });
  const problems = await checkNoZnodes(target, { servers: [facts] }, [{ roots: ["/app"], copiedAtMs: 1 }]);
  expect(problems.map(({ code }) => code)).toEqual(["target-data-unknown"]);
});
