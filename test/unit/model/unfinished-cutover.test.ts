/** A cutover fails between the pin and the opening of its destination. */
import "./operator";
import { CommandFailed } from "../../../core/engine/errors";
import { openScript } from "../../../core/zookeeper/server/fence/open";
import { getMembers } from "./cluster";
import { buildProgram } from "./explorer/program";
import { describeOutage } from "./explorer/properties";
import { parseCommand, parseSequence } from "./explorer/sequence";
import { createSimulator, toInterrupter, type Simulation } from "./explorer/simulation";
import { ModelHost } from "./model-host";

const OLD_HOSTS = "zk-old1 zk-old2 zk-old3";
const NEW_HOSTS = "zk-new1 zk-new2 zk-new3";
/** The first two pins are under way. */
const AT_PIN = "up active=target @ intent tail#7";
const AT_COMMIT = "up active=target @ intent commit#1";
const simulate = createSimulator();

afterEach(() => jest.restoreAllMocks());

async function run(stack: Simulation, text: string): Promise<string> {
  const command = parseCommand(text);
  const { preview, outcome } = await stack.perform(command, toInterrupter(command));
  expect(stack.driver.ledger.violation).toBeUndefined();
  return (outcome ?? preview)?.error ?? "";
}

async function fail(command: string, opening = "default; up") {
  const stack = await simulate(parseSequence(opening));
  return { stack, error: await run(stack, command) };
}

const describeWrites = ({ driver }: Simulation) => describeOutage(driver) ?? driver.ledger.side;
const listFences = ({ driver }: Simulation) =>
  getMembers(driver.cluster, "source").map(({ fence }) => fence?.state);

test("the run releases the pins whose answers were lost, once SSH is back", async () => {
  const { stack, error } = await fail(`${AT_PIN} @ drop-ssh 33 zk-old1 zk-old2`);
  expect(error).toMatch(
    /\[cutover-not-released\]\nThe cutover was then recovered.*\nWrites are not paused.$/,
  );
  expect([describeWrites(stack), stack.driver.recoveries.size]).toEqual(["source", 0]);
});

test.each(["recover-writes", "recover-in-background", "up"])(
  "a commit that cannot open the target leaves the source pinned, and %s finishes it",
  async (command) => {
    const { stack, error } = await fail(`${AT_COMMIT} @ cut-ssh ${NEW_HOSTS}`);
    expect(error).toMatch(
      /\[destination-not-opened\].*keeps trying for 60 minutes.*\nWRITES (ARE|MAY BE) PAUSED/s,
    );
    expect(listFences(stack)).toEqual(["pinned", "pinned", "pinned"]);
    await run(stack, `repair ${NEW_HOSTS}`);
    expect([await run(stack, command), describeWrites(stack)]).toEqual(["", "target"]);
  },
);

test("a commit is withdrawn if the target's hosts answer, but cannot open their ports", async () => {
  const exec = Reflect.get(ModelHost.prototype, "exec");
  jest.spyOn(ModelHost.prototype, "exec").mockImplementation(async function (
    this: ModelHost,
    script,
    params,
  ) {
    if ((script as unknown) === openScript)
      throw new CommandFailed(this.name, "nft", { code: 1, output: "" });
    return exec.call(this, script, params);
  });
  const { stack, error } = await fail("up active=target");
  expect([error, describeWrites(stack)]).toEqual([expect.stringContaining("was then recovered"), "source"]);
});

test("a target that is lost for good at the commit does not block the rollback", async () => {
  const { stack } = await fail(`${AT_COMMIT} @ power-off ${NEW_HOSTS}`);
  await run(stack, "up active=source");
  expect([await run(stack, "up active=source acceptLoss=shown"), describeWrites(stack)]).toEqual([
    "",
    "source",
  ]);
});

test.each(["recover-writes", "recover-in-background"])(
  "%s ends the pin of a host that has missed the commit",
  async (command) => {
    const { stack, error } = await fail(`${AT_COMMIT} @ drop-ssh 900 zk-old2`);
    expect([error, listFences(stack)[1]]).toEqual(["", "pinned"]);
    await run(stack, command);
    expect(await stack.driver.status()).toMatchObject({ level: "ok", serving: "target" });
  },
);

test("a run that finishes its commit late also repoints the consumer that it has paused", async () => {
  const { stack } = await fail(`${AT_COMMIT} @ go-offline`, "consumer=true forwarding=false; up");
  expect(describeWrites(stack)).toBe("target");
});

test.each(["the state", "the stack file"])(
  "recover finds a first move that has failed in the pause through %s",
  async (origin) => {
    const { stack } = await fail(`${AT_PIN} @ cut-ssh ${OLD_HOSTS}`, "default");
    const { driver, configuration } = stack;
    if (origin === "the stack file") {
      const { source, target } = buildProgram(driver.cluster, driver.topology, configuration)[1]!.inputs;
      const ssh = { user: "root", password: "secret", insecureIgnoreHostKey: true };
      for (const [key, value] of Object.entries({ source, target, ssh }))
        driver.stackFile[key] = JSON.stringify(value);
      await driver.loseState();
    }
    await run(stack, `repair ${OLD_HOSTS}`);
    expect(describeWrites(stack)).toBe("no client can write");
    expect([await run(stack, "recover-writes"), describeWrites(stack)]).toEqual(["", "source"]);
  },
);

test("a run that another has reversed says so, and advises no move", async () => {
  const { stack, error } = await fail(`${AT_COMMIT} @ suspend return 999`);
  expect(error).toMatch(/\[run-overtaken\]\nWrites are not paused.$/);
  expect(error).not.toMatch(/pulumi up|same command/);
  expect(describeWrites(stack)).toBe("source");
});

test("the last lines name the old addresses if only the new ones serve", async () => {
  const { error } = await fail(`up active=target @ intent commit#2 @ power-off ${OLD_HOSTS}`);
  expect(error).toMatch(
    /WRITES ARE PAUSED for the clients of \S+, \S+, \S+: the target serves only at its own/,
  );
});

test("asking for the source again does not kill it while the target runs out of reach", async () => {
  const { stack } = await fail(`${AT_COMMIT} @ cut-ssh ${NEW_HOSTS}`);
  expect(await run(stack, "up active=source")).toContain("[destination-not-opened]");
  expect(listFences(stack)).toEqual(["pinned", "pinned", "pinned"]);
});

test("the cutover of an automatic rollback is recovered too, and its consumer resumed", async () => {
  const stack = await simulate(parseSequence("consumer=true forwarding=false; up"));
  const userCommand = Reflect.get(ModelHost.prototype, "userCommand");
  const { ledger, cluster } = stack.driver;
  let hasFailed = false;
  jest.spyOn(ModelHost.prototype, "userCommand").mockImplementation(async function (
    this: ModelHost,
    command,
    options,
  ) {
    const isOnTarget = ledger.side === "target" && this.name === cluster.consumer.name;
    if (isOnTarget && !hasFailed) {
      hasFailed = true;
      return { code: 1, stdout: "", stderr: "broken" };
    }
    return userCommand.call(this, command, options);
  });
  const configuration = { ...stack.configuration, active: "target" as const, onFailure: "rollBack" };
  let hasDropped = false;
  const { error } = await stack.driver.up({ configuration }, (point) => {
    if (!hasFailed || hasDropped || !point.startsWith("intent commit")) return undefined;
    hasDropped = true;
    return { name: "drop-ssh", args: ["33", "zk-old1", "zk-old2"] };
  });
  expect([error, describeWrites(stack)]).toEqual([expect.stringContaining("[cutover-recovered]"), "source"]);
});
