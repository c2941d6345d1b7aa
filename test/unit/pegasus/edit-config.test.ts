/** When we keep an original, and what we put back if a run was killed before, between or after its edits. */
import { folderOf } from "../../../core/journal/folder";
import { FakeRuntime } from "../runtime";
import { handlers, stepIn, type Stepping } from "./scene";
import { fakeNames } from "../sockets";

const PATH = "/pegasus/bin/config.ini";
const SOURCE = "zk-old1:2181,zk-old2:2181";
const TARGET = "zk-new1:2181,zk-new2:2181";
/** What the meta's host resolves names to. */
const RESOLVED = {
  "zk-old1": "10.0.0.1",
  "zk-old2": "10.0.0.2",
  "zk-new1": "10.0.1.1",
  "zk-new2": "10.0.1.2",
};

function configOf(servers: string, recover = ""): string {
  return `[meta_server]\ncluster_root = /pegasus/c\n${recover}[zookeeper]\nhosts_list = ${servers}\n`;
}

/** A meta server's host with its file, and with the original if one was kept. It can write files and keep originals. */
function hostWith(config: string, original?: string) {
  const runtime = new FakeRuntime(["pg-meta1"]);
  const host = runtime.host("pg-meta1");
  const kept = `${folderOf(runtime.migration)}/originals${PATH}`;
  host.files.set(PATH, Buffer.from(config));
  if (original !== undefined) host.files.set(kept, Buffer.from(original));
  fakeNames(host, RESOLVED);
  const textOf = (path: string) => host.files.get(path)?.toString();
  return { runtime, config: () => textOf(PATH), original: () => textOf(kept) };
}

const toTarget = (recover?: string): Stepping => ({
  params: { recovery: recover && (recover === "true" ? "begins" : "ends") },
  args: { configPath: PATH },
  source: SOURCE,
  target: TARGET,
});
const contextOf = (step: Stepping, runtime: FakeRuntime) => stepIn(runtime, "pg.edit", step);
const { "pg.edit": edit } = handlers;

test("the first edit keeps the file; undoing it gives the very bytes", async () => {
  const host = hostWith(configOf(SOURCE));
  await edit?.apply(contextOf(toTarget(), host.runtime));
  expect(host.config()).toBe(configOf(TARGET));
  expect(host.original()).toBe(configOf(SOURCE));
  await edit?.undo?.(contextOf(toTarget(), host.runtime));
  expect(host.config()).toBe(configOf(SOURCE));
});

test("killed before the original was kept: nothing was edited, and nothing is when it is undone", async () => {
  const host = hostWith(configOf(SOURCE));
  await edit?.undo?.(contextOf(toTarget(), host.runtime));
  expect(host.config()).toBe(configOf(SOURCE));
});

test("what an interrupted rollback left, with the recovery's switch on, is not taken for an original", async () => {
  const host = hostWith(configOf(SOURCE, "recover_from_replica_server = true\n"), configOf(SOURCE));
  await edit?.apply(contextOf(toTarget("true"), host.runtime));
  expect(host.config()).toBe(configOf(TARGET, "recover_from_replica_server = true\n"));
  expect(host.original()).toBe(configOf(SOURCE));
});

test("a file that somebody changed since is the new original", async () => {
  const changed = configOf(SOURCE).replace("/pegasus/c", "/pegasus/d");
  const host = hostWith(changed, configOf(SOURCE));
  await edit?.apply(contextOf(toTarget(), host.runtime));
  expect(host.original()).toBe(changed);
});

test.each([
  ["a server of the target is mistyped", "10.9.9.9:2181,zk-new2:2181"],
  ["it names both ensembles", "zk-old1:2181,zk-new2:2181"],
  ["it names neither", "10.9.9.9:2181"],
])("a list that was changed after the move is put right, and the original stays: %s", async (_, servers) => {
  const host = hostWith(configOf(servers), configOf(SOURCE));
  await edit?.apply(contextOf(toTarget(), host.runtime));
  expect([host.config(), host.original()]).toEqual([configOf(TARGET), configOf(SOURCE)]);
});

test("the first edit also keeps a file that names the source by a load balancer", async () => {
  const host = hostWith(configOf("10.9.9.9:2181"));
  await edit?.apply(contextOf(toTarget(), host.runtime));
  expect(host.original()).toBe(configOf("10.9.9.9:2181"));
});

test("with method recover, an edit without a recovery also turns the recovery off", async () => {
  const host = hostWith(configOf(SOURCE, "recover_from_replica_server = true\n"));
  await edit?.apply(
    contextOf({ ...toTarget(), args: { configPath: PATH, method: "recover" } }, host.runtime),
  );
  expect(host.config()).toBe(configOf(TARGET, "recover_from_replica_server = false\n"));
});

describe("put back where no original was kept", () => {
  const ADDRESSES = "10.0.0.1:2181,10.0.0.2:2181";
  const TARGET_ADDRESSES = "10.0.1.1:2181,10.0.1.2:2181";
  const toSource = (recover?: string) => ({
    ...toTarget(recover),
    params: { ...toTarget(recover).params, to: "source" },
    source: ADDRESSES,
    target: TARGET_ADDRESSES,
  });

  test("a file that was never edited is the user's, whichever way it names the source", async () => {
    const host = hostWith(configOf(SOURCE));
    for (const step of [toSource(), toSource("false")]) {
      expect(await edit?.observe(contextOf(step, host.runtime))).toMatchObject({ done: true });
      await edit?.apply(contextOf(step, host.runtime));
      expect(host.config()).toBe(configOf(SOURCE));
    }
  });

  test("a recovery's switch goes into it and out again", async () => {
    const host = hostWith(configOf(SOURCE));
    await edit?.apply(contextOf(toSource("true"), host.runtime));
    expect(host.config()).toContain("recover_from_replica_server = true");
    expect(host.config()).toContain(`hosts_list = ${SOURCE}`);
    await edit?.apply(contextOf(toSource("false"), host.runtime));
    expect(host.config()).toBe(configOf(SOURCE));
  });

  test.each([
    ["all of the target, by addresses", TARGET_ADDRESSES],
    ["all of the target, by names", TARGET],
    ["one server of the target, by its name", "zk-new2:2181"],
  ])(
    "a file that names %s came later, or has lost its original: it gets the source's addresses",
    async (_, list) => {
      const host = hostWith(configOf(list));
      await edit?.apply(contextOf(toSource(), host.runtime));
      expect(host.config()).toBe(configOf(ADDRESSES));
      expect(host.original()).toBeUndefined();
    },
  );

  test("one that came later gets a recovery's switch, and loses it again", async () => {
    const host = hostWith(configOf(TARGET));
    await edit?.apply(contextOf(toSource("true"), host.runtime));
    expect(host.config()).toBe(configOf(ADDRESSES, "recover_from_replica_server = true\n"));
    expect(await edit?.observe(contextOf(toSource("false"), host.runtime))).toMatchObject({ done: false });
    await edit?.apply(contextOf(toSource("false"), host.runtime));
    expect(host.config()).toBe(configOf(ADDRESSES, "recover_from_replica_server = false\n"));
  });
});
