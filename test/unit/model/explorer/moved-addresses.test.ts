/** What a stack does once the new hosts have taken over the old hosts' IP addresses. */
import "../operator";
import { getMembers, isDisabled, isServing, LAYOUTS } from "../cluster";
import { listErrorCodes } from "./driver";
import { parseCommand, parseSequence } from "./sequence";
import { createSimulator } from "./simulation";

const simulate = createSimulator();
const moveWith = (topology: string) => `addresses=${topology}; up active=target; move-addresses`;
const [MOVED, BY_SNAPSHOT] = [moveWith("movable"), moveWith("movable strategy=snapshot")];
const OLD_OFF = "power-off zk-old1 zk-old2 zk-old3";
const FINALIZE = "up finalized=true cleanUpSource=true";
const RETIRE = "up finalized=true sourceRetired=true";
const MISDIRECTED = ["host-is-another", "finalize-source-unreachable"];

test.each([MOVED, BY_SNAPSHOT])(
  "after `%s`, status finds the old servers stopped, and names each address",
  async (opening) => {
    const { driver } = await simulate(parseSequence(opening));
    expect(await driver.status()).toMatchObject({
      level: "warning",
      servers: { source: { "zk-old1": "stopped", "zk-old2": "stopped", "zk-old3": "stopped" } },
      findings: [1, 2, 3].map((id) => ({
        text: expect.stringContaining(
          `remove 10.0.0.1${id} from zk-new${id}, and move it back to zk-old${id}`,
        ),
      })),
    });
  },
);

test.each([
  [MOVED, "up active=source", ["address-moved"], "migrated"],
  [BY_SNAPSHOT, "up active=source", ["address-moved"], "migrated"],
  [`${MOVED}; power-off zk-old1`, "up active=source", ["address-moved"], "migrated"],
  [MOVED, "up heap=512m", [], "migrated"],
  [MOVED, FINALIZE, [], "finalized"],
  [moveWith("movable consumer=true"), FINALIZE, [], "finalized"],
  [BY_SNAPSHOT, FINALIZE, [], "finalized"],
  [`${MOVED}; ${OLD_OFF}`, RETIRE, [], "finalized"],
  [moveWith("ssh"), "up active=source", ["host-is-another"], "migrated"],
  [moveWith("ssh"), "up active=source byAddress=ssh", ["address-moved"], "migrated"],
  [moveWith("ssh"), "up finalized=true", MISDIRECTED, "migrated"],
  [moveWith("ssh"), `${FINALIZE} byAddress=ssh`, [], "finalized"],
  [`${moveWith("ssh")}; ${OLD_OFF}`, RETIRE, [], "finalized"],
  [moveWith("cloned"), FINALIZE, MISDIRECTED, "migrated"],
  [`${moveWith("cloned")}; ${OLD_OFF}`, RETIRE, [], "finalized"],
])("after `%s`, `%s` ends with %j, and the target serves", async (opening, command, codes, state) => {
  const simulation = await simulate(parseSequence(opening));
  const { preview, outcome } = await simulation.perform(parseCommand(command));
  const { cluster, ledger } = simulation.driver;
  expect([listErrorCodes((outcome ?? preview)!.error), simulation.state]).toEqual([codes, state]);
  expect([simulation.failures, ledger.violation]).toEqual([[], undefined]);
  expect(
    getMembers(cluster, "target").filter((server) => isServing(server) && !isDisabled(server)),
  ).toHaveLength(3);
});

test("a new host that has taken two old addresses passes for neither old host", async () => {
  const simulation = await simulate(parseSequence(moveWith("cloned source=5")));
  const { preview } = await simulation.perform(parseCommand(FINALIZE));
  for (const address of ["10.0.0.11", "10.0.0.14"])
    expect(preview?.error).toContain(`${address} shows the host key of zk-new1`);
});

test("destroy is refused, and rolls back once the addresses are back", async () => {
  const simulation = await simulate(parseSequence(MOVED));
  const { preview, outcome } = await simulation.perform(parseCommand("destroy"));
  expect(listErrorCodes((outcome ?? preview)!.error)).toEqual(["address-moved"]);
  for (const command of ["restore-addresses", "destroy"]) await simulation.perform(parseCommand(command));
  expect(simulation.driver.ledger).toMatchObject({ side: "source", isWritable: true, violation: undefined });
});

test.each([
  ["begin#1", "port-refused"],
  ["intent arm", "address-moved"],
])("a rollback does not commit if the addresses move at `%s`", async (when, code) => {
  const simulation = await simulate(parseSequence("addresses=movable; up active=target"));
  const { outcome } = await simulation.perform(parseCommand("up active=source"), (point) =>
    point.startsWith(when) ? { name: "move-addresses", args: [] } : undefined,
  );
  expect(listErrorCodes(outcome!.error)).toContain(code);
  expect(simulation.driver.ledger).toMatchObject({
    side: "target",
    isWritable: true,
    violation: undefined,
  });
});

test("finalizing does not kill another program that has the client port of a reinstalled old host", async () => {
  const simulation = await simulate(parseSequence("source=1 strategy=snapshot; preview"));
  const getOldHost = () => getMembers(simulation.driver.cluster, "source")[0]!;
  const silentListener = { ...getOldHost().process!, isHung: true };
  await simulation.perform(parseCommand("up active=target"));
  getOldHost().disk.remove(LAYOUTS.source.dataDir);
  getOldHost().process = silentListener;
  const { outcome } = await simulation.perform(parseCommand("up finalized=true"));
  expect([outcome?.error, simulation.state, getOldHost().process?.isHung]).toEqual(["", "finalized", true]);
});

test("an old host that was reinstalled without ZooKeeper does not prevent finalizing", async () => {
  const simulation = await simulate(parseSequence("source=1; up active=target"));
  for (const { disk } of getMembers(simulation.driver.cluster, "source")) disk.remove(LAYOUTS.source.dataDir);
  const { outcome } = await simulation.perform(parseCommand("up finalized=true"));
  expect([outcome?.error, simulation.state]).toEqual(["", "finalized"]);
});
