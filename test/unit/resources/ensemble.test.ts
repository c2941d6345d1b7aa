/** The ensemble's resource logs in only as the current operator, and does not stand in the way of a rollback. */
import { ensemble } from "../../../core/resources/ensemble";
import type { HostArgs } from "../../../core/host/contract";
import { FakeHost } from "../runtime";
import { ensembleInput, NEW_HOSTS } from "../zookeeper/samples";

const keysUsed = new Set<string | undefined>();

/** Every host is down, so the ensemble can be neither reviewed nor repaired. */
jest.mock("../../../core/host/ssh", () => ({
  async openHost(name: string, { connection }: HostArgs) {
    keysUsed.add(connection.privateKeyFile);
    return Object.assign(new FakeHost(name), { down: "no route" });
  },
}));

function inputsOf(operator: string, change: object = {}) {
  const privateKeyFile = `/home/${operator}/key`;
  const hosts = Object.entries(NEW_HOSTS).map(
    ([name, { connection }]) => [name, { connection: { ...connection, privateKeyFile } }] as const,
  );
  const { distribution } = ensembleInput();
  return {
    hosts: Object.fromEntries(hosts),
    distribution: { ...distribution, path: `/home/${operator}/zookeeper.tar.gz` },
    ...change,
  };
}

const STATE = { ...inputsOf("alice"), plan: {}, connectString: "zk:2181", drift: [] };

beforeEach(() => keysUsed.clear());

test("a colleague's login and paths replace the stored ones, even while the ensemble is broken", async () => {
  const { inputs, failures } = await ensemble.check(STATE, inputsOf("bob"));
  expect(failures).toEqual([]);
  expect(await ensemble.diff("id", STATE, inputs)).toEqual({ changes: true });
  const { outs } = await ensemble.update("id", STATE, inputs);
  expect(outs).toMatchObject({ ...inputsOf("bob"), connectString: "zk:2181" });
  expect([...keysUsed]).toEqual(["/home/bob/key"]);
});

test("a colleague's change is reviewed without the stored login", async () => {
  await ensemble.check(STATE, inputsOf("bob", { tickTime: 3000 }));
  expect([...keysUsed]).toEqual(["/home/bob/key"]);
});

test("a repair that is impossible fails the preview, unless a rollback is asked for", async () => {
  const drifted = { ...STATE, drift: ["zk-new1: no route"] };
  await expect(ensemble.diff("id", drifted, inputsOf("alice"))).rejects.toThrow("[install-host-unreachable]");
  expect(await ensemble.diff("id", drifted, inputsOf("alice", { activeSide: "source" }))).toEqual({
    changes: false,
  });
});
