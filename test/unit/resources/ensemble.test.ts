/** Tests that the ensemble resource uses only the current operator's SSH login, and never blocks a rollback. */
import { REVIEWING_PROPERTY } from "../../../providers/lifecycle/lifecycle";
import { ensembleLifecycle } from "../../../providers/zookeeper-ensemble";
import type { HostArgs } from "../../../core/host/contract";
import { setProgressSink } from "../../../core/migration/session/progress";
import { buildEnsembleInput, NEW_HOSTS, OLD_HOSTS } from "../zookeeper/samples";
import { FakeHost } from "../fake-host";

const keysUsed = new Set<string | undefined>();
const hostsOpened = new Set<string>();

/** Every host is down, so the ensemble can be neither reviewed nor repaired. */
jest.mock("../../../core/host/ssh", () => ({
  async openHost(name: string, { connection }: HostArgs) {
    keysUsed.add(connection.privateKeyFile);
    hostsOpened.add(name);
    return Object.assign(new FakeHost(name), { down: "no route" });
  },
}));

function buildEnsembleInputsForOperator(operator: string, change: object = {}) {
  const privateKeyFile = `/home/${operator}/key`;
  const hosts = Object.entries(NEW_HOSTS).map(
    ([name, { connection }]) => [name, { connection: { ...connection, privateKeyFile } }] as const,
  );
  const { distribution } = buildEnsembleInput();
  return {
    hosts: Object.fromEntries(hosts),
    distribution: { ...distribution, path: `/home/${operator}/zookeeper-3.7.1.tar.gz` },
    ...change,
  };
}

const STATE = { ...buildEnsembleInputsForOperator("alice"), plan: {}, connectString: "zk:2181", drift: [] };

beforeEach(() => keysUsed.clear());

test("a colleague's login and paths replace the stored ones, even while the ensemble is broken", async () => {
  const { inputs, failures } = await ensembleLifecycle.check(STATE, buildEnsembleInputsForOperator("bob"));
  expect(failures).toEqual([]);
  expect(await ensembleLifecycle.diff("id", STATE, inputs)).toEqual({ changes: true });
  const { outs } = await ensembleLifecycle.update("id", STATE, inputs);
  expect(outs).toMatchObject({ ...buildEnsembleInputsForOperator("bob"), connectString: "zk:2181" });
  expect([...keysUsed]).toEqual(["/home/bob/key"]);
});

test("a colleague's change is reviewed without the stored login", async () => {
  await ensembleLifecycle.check(STATE, buildEnsembleInputsForOperator("bob", { tickTime: 3000 }));
  expect([...keysUsed]).toEqual(["/home/bob/key"]);
});

test("a repair that is impossible fails the preview, unless a rollback is asked for", async () => {
  const drifted = { ...STATE, drift: ["zk-new1: no route"] };
  await expect(
    ensembleLifecycle.diff("id", drifted, buildEnsembleInputsForOperator("alice")),
  ).rejects.toThrow("[install-host-unreachable]");
  expect(
    await ensembleLifecycle.diff(
      "id",
      drifted,
      buildEnsembleInputsForOperator("alice", { activeSide: "source" }),
    ),
  ).toEqual({
    changes: false,
    postpones: true,
  });
});

describe("after a failed change", () => {
  const FAILED = { ...STATE, incomplete: true };

  test.each([{}, { tickTime: 3000 }])("a rollback postpones the work, with the edit %j", async (edit) => {
    const news = buildEnsembleInputsForOperator("alice", { ...edit, activeSide: "source" });
    const { inputs, failures } = await ensembleLifecycle.check(STATE, news);
    expect(failures).toEqual([]);
    await expect(ensembleLifecycle.diff("id", FAILED, inputs)).resolves.toBeDefined();
    await expect(ensembleLifecycle.update("id", FAILED, inputs)).resolves.toMatchObject({
      outs: { incomplete: true, connectString: "zk:2181" },
    });
  });

  test.each([
    { version: "3.9.5" },
    { distribution: { ...STATE.distribution, path: "/home/alice/zookeeper-3.9.5.tar.gz" } },
  ])("a rollback does not postpone a change of the release by %j", async (edit) => {
    const news = buildEnsembleInputsForOperator("alice", { ...edit, activeSide: "source" });
    expect((await ensembleLifecycle.check(STATE, news)).failures).not.toEqual([]);
  });

  test("the preview fails if the change cannot be completed", async () => {
    const { inputs } = await ensembleLifecycle.check(STATE, buildEnsembleInputsForOperator("alice"));
    await expect(ensembleLifecycle.diff("id", FAILED, inputs)).rejects.toThrow("[install-host-unreachable]");
  });
});

describe("finalizing a target with DNS names and no consumers", () => {
  const hosts = { "zk-new1": { connection: { host: "zk-new1.example.com" } } };
  const inheritFrom = { hosts: OLD_HOSTS };
  const open = { ...STATE, hosts, inheritFrom, activeSide: "target" };

  test.each([
    ["the migration has set inheritFrom", {}],
    ["the program sets inheritFrom", { inheritFrom }],
  ])("keeps refresh and destroy away from the old hosts if %s", async (_, own) => {
    const news = buildEnsembleInputsForOperator("alice", {
      hosts,
      activeSide: "target",
      finalizes: true,
      ...own,
    });
    hostsOpened.clear();
    const { inputs } = await ensembleLifecycle.check(open, news);
    const { changes } = await ensembleLifecycle.diff("id", open, inputs);
    const stored = changes ? (await ensembleLifecycle.update("id", open, inputs)).outs : open;
    await ensembleLifecycle.read("id", stored).catch(() => undefined);
    await ensembleLifecycle.delete("id", stored).catch(() => undefined);
    expect([...hostsOpened]).toEqual(["zk-new1"]);
    expect(await ensembleLifecycle.diff("id", stored, inputs)).toEqual({ changes: false });
  });
});

test("the source of a migration cannot be removed unless a host shows it as finalized", async () => {
  const inputs = buildEnsembleInputsForOperator("alice", { standsAlone: true });
  const { failures } = await ensembleLifecycle.check({ ...STATE, activeSide: "target" }, inputs);
  expect(failures).toEqual([{ property: "", reason: expect.stringContaining("[source-removed-early]") }]);
  expect((await ensembleLifecycle.check(STATE, inputs)).failures).toEqual([]);
});

test.each([
  ["target", undefined, true],
  ["target", "source", false],
  [undefined, undefined, false],
])("a preview from activeSide %s to %s warns of the deleted migration: %s", async (before, after, warns) => {
  const lines: string[] = [];
  setProgressSink(({ text }) => lines.push(text));
  const inputs = buildEnsembleInputsForOperator("alice", { activeSide: after, reviewing: true });
  const { failures } = await ensembleLifecycle.check({ ...STATE, activeSide: before }, inputs);
  expect([failures, lines.join().includes("ROLL BACK")]).toEqual([[], warns]);
});

test("a new ensemble leaves its problems to its migration only if the program allows that", async () => {
  const news = { ...buildEnsembleInputsForOperator("alice"), [REVIEWING_PROPERTY]: true };
  expect((await ensembleLifecycle.check({}, news)).failures).not.toEqual([]);
  expect(await ensembleLifecycle.check({}, { ...news, installProblems: [] })).toMatchObject({
    failures: [],
    inputs: {
      installProblems: expect.arrayContaining([
        expect.objectContaining({ code: "install-host-unreachable" }),
      ]),
    },
  });
});
