/** What becomes of an undeclared client that knows only the new addresses, once the migration is rolled back. */
import "../operator";
import { getMembers } from "../cluster";
import { listErrorCodes } from "./driver";
import { parseCommand, parseSequence } from "./sequence";
import { createSimulator } from "./simulation";

const simulate = createSimulator();
const MIGRATED = "consumer=true; up active=target; up consumer=false";
const ROLLED_BACK = `${MIGRATED}; up active=source`;

test.each([
  [MIGRATED, "up active=source", { codes: [], server: "source", forwarding: 3 }],
  [
    MIGRATED,
    "up active=source forwarding=false",
    { codes: ["foreign-clients"], server: "target", forwarding: 0 },
  ],
  [MIGRATED, "destroy", { codes: ["new-addresses-in-use"], server: "source", forwarding: 3 }],
  [`${MIGRATED} acceptForeignClients=true`, "destroy", { codes: [], server: undefined, forwarding: 0 }],
  [ROLLED_BACK, "up active=target", { codes: [], server: "target", forwarding: 0 }],
  [ROLLED_BACK, "up active=target strategy=snapshot", { codes: [], server: "target", forwarding: 0 }],
  [ROLLED_BACK, "up forwarding=false", { codes: ["new-addresses-in-use"], server: "source", forwarding: 3 }],
  [
    ROLLED_BACK,
    "up forwarding=false acceptForeignClients=true",
    { codes: [], server: undefined, forwarding: 0 },
  ],
  // The journal has a rollback that forwarded, and the removal of its forwarding.
  [
    `${ROLLED_BACK} acceptForeignClients=true; destroy`,
    "up",
    { codes: [], server: undefined, forwarding: 0 },
  ],
])("after `%s`, `%s` leaves %j", async (opening, command, expected) => {
  const simulation = await simulate(parseSequence(opening));
  const { preview, outcome } = await simulation.perform(parseCommand(command));
  const { cluster } = simulation.driver;
  expect({
    codes: listErrorCodes((outcome ?? preview)!.error),
    server: cluster.servers.find(({ name }) => name === cluster.consumer.process?.connection?.server)?.side,
    forwarding: getMembers(cluster, "target").filter(({ forwarding }) => forwarding).length,
  }).toEqual(expected);
});

test("a member that has missed the end of its forwarding is repaired after finalizing", async () => {
  const simulation = await simulate(
    parseSequence(
      "default; up active=target; up active=source; up active=target @ intent commit#1 @ power-off zk-new3; up finalized=true; repair zk-new3",
    ),
  );
  const { driver } = simulation;
  const returned = getMembers(driver.cluster, "target")[2]!;
  expect(returned.forwarding).toMatchObject({ hasRule: true });
  expect((await driver.status()).ensemble?.drift).toContainEqual(
    expect.stringMatching(/^zk-new3: .*forwards/),
  );
  await simulation.perform(parseCommand("up --refresh"));
  expect(returned.forwarding).toBeUndefined();
  expect(await driver.status()).toMatchObject({ level: "ok", ensemble: { quorum: { serving: 3 } } });
});

test("the status of the ensemble alone does not take the source's answers for the target's", async () => {
  const { driver } = await simulate(parseSequence(ROLLED_BACK));
  const resources = driver.stack.resources.filter(({ name }) => name === "ensemble");
  driver.stack = { ...driver.stack, resources };
  const { serving, servers } = await driver.status();
  expect(serving).toBe("source");
  expect(Object.values(servers.target ?? {})).toEqual(Array(3).fill("stopped"));
});
