/**
 * Tests when the original config.ini is saved, and what is restored if a run was killed before, between or after its
 * edits.
 */
import { folderOf } from "../../../core/journal/folder";
import { FakeRuntime } from "../runtime";
import { handlers, stepIn, type Stepping } from "./scene";
import { fakeNames } from "../sockets";

const PATH = "/pegasus/bin/config.ini";
const SOURCE = "zk-old1:2181,zk-old2:2181";
const TARGET = "zk-new1:2181,zk-new2:2181";
/** The address that each host name resolves to on the meta's host. */
const RESOLVED = {
  "zk-old1": "10.0.0.1",
  "zk-old2": "10.0.0.2",
  "zk-new1": "10.0.1.1",
  "zk-new2": "10.0.1.2",
};

function configOf(servers: string, recover = ""): string {
  return `[meta_server]\ncluster_root = /pegasus/c\n${recover}[zookeeper]\nhosts_list = ${servers}\n`;
}

/** Returns a meta's host with its config.ini and, optionally, a saved original. */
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

test("the first edit saves the original, and undo restores it byte for byte", async () => {
  const host = hostWith(configOf(SOURCE));
  await edit?.apply(contextOf(toTarget(), host.runtime));
  expect(host.config()).toBe(configOf(TARGET));
  expect(host.original()).toBe(configOf(SOURCE));
  await edit?.undo?.(contextOf(toTarget(), host.runtime));
  expect(host.config()).toBe(configOf(SOURCE));
});

test("undo changes nothing if the run was killed before the original was saved", async () => {
  const host = hostWith(configOf(SOURCE));
  await edit?.undo?.(contextOf(toTarget(), host.runtime));
  expect(host.config()).toBe(configOf(SOURCE));
});

test("a file left by an interrupted rollback, with the recovery flag on, is not saved as the original", async () => {
  const host = hostWith(configOf(SOURCE, "recover_from_replica_server = true\n"), configOf(SOURCE));
  await edit?.apply(contextOf(toTarget("true"), host.runtime));
  expect(host.config()).toBe(configOf(TARGET, "recover_from_replica_server = true\n"));
  expect(host.original()).toBe(configOf(SOURCE));
});

test("a file that the user has changed since becomes the new original", async () => {
  const changed = configOf(SOURCE).replace("/pegasus/c", "/pegasus/d");
  const host = hostWith(changed, configOf(SOURCE));
  await edit?.apply(contextOf(toTarget(), host.runtime));
  expect(host.original()).toBe(changed);
});

test.each([
  ["a server of the target is mistyped", "10.9.9.9:2181,zk-new2:2181"],
  ["it names both ensembles", "zk-old1:2181,zk-new2:2181"],
  ["it names neither", "10.9.9.9:2181"],
])(
  "a list that was changed after the move is corrected, and the original is kept: %s",
  async (_, servers) => {
    const host = hostWith(configOf(servers), configOf(SOURCE));
    await edit?.apply(contextOf(toTarget(), host.runtime));
    expect([host.config(), host.original()]).toEqual([configOf(TARGET), configOf(SOURCE)]);
  },
);

test("the first edit also saves a file that names the source through a load balancer", async () => {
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

describe("a rollback without a saved original", () => {
  const ADDRESSES = "10.0.0.1:2181,10.0.0.2:2181";
  const TARGET_ADDRESSES = "10.0.1.1:2181,10.0.1.2:2181";
  const toSource = (recover?: string) => ({
    ...toTarget(recover),
    params: { ...toTarget(recover).params, to: "source" },
    source: ADDRESSES,
    target: TARGET_ADDRESSES,
  });

  test("leaves a file that was never edited unchanged, however it names the source", async () => {
    const host = hostWith(configOf(SOURCE));
    for (const step of [toSource(), toSource("false")]) {
      expect(await edit?.observe(contextOf(step, host.runtime))).toMatchObject({ done: true });
      await edit?.apply(contextOf(step, host.runtime));
      expect(host.config()).toBe(configOf(SOURCE));
    }
  });

  test("adds the recovery flag to the user's file, and removes it again", async () => {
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
  ])("writes the source's addresses into a file that names %s", async (_, list) => {
    const host = hostWith(configOf(list));
    await edit?.apply(contextOf(toSource(), host.runtime));
    expect(host.config()).toBe(configOf(ADDRESSES));
    expect(host.original()).toBeUndefined();
  });

  test("turns the recovery flag on and off for a meta that was added after the move", async () => {
    const host = hostWith(configOf(TARGET));
    await edit?.apply(contextOf(toSource("true"), host.runtime));
    expect(host.config()).toBe(configOf(ADDRESSES, "recover_from_replica_server = true\n"));
    expect(await edit?.observe(contextOf(toSource("false"), host.runtime))).toMatchObject({ done: false });
    await edit?.apply(contextOf(toSource("false"), host.runtime));
    expect(host.config()).toBe(configOf(ADDRESSES, "recover_from_replica_server = false\n"));
  });
});
