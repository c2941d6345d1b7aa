/**
 * Follows the advice in each consumer error, through the calls that Pulumi makes. The hosts and the consumer are fakes,
 * and no data moves, so these tests show that the advice works and leaves the consumer on the requested side. They do
 * not show that no write is lost.
 */
import { fake, NEW, setServerState } from "./fake-migration";
import { DecisionRequiredError } from "../../../core/engine/execution/run-errors";
import type { Loss } from "../../../core/engine/consent";
import { HostUnreachable, Refusal, MigrationError } from "../../../core/engine/errors";
import type { ActiveSide } from "../../../core/engine/operation";
import type * as Recovery from "../../../core/operations/migration/recovery/unattended-recovery";
import type { Lifecycle, Properties } from "../../../providers/lifecycle/lifecycle";
import { migrationLifecycle } from "../../../providers/zk-data-migration";
import { repointLifecycle } from "../../../providers/consumer-repoint";
import { handlers } from "../../../core/migration/session/handlers";
import { setProgressSink } from "../../../core/migration/session/progress";
import { createFakeServerSocket } from "../zookeeper/fake-client-port";
import { buildEnsembleInput, EXISTING_ENSEMBLE } from "../zookeeper/samples";
import { play, buildToyStage, toy } from "./toy-consumer";
import { readLossTokens } from "../../loss-tokens";
import { fakeIdleHost } from "../sockets";
import { FakeHost } from "../fake-host";

// The toy consumer replaces Pegasus in the list of consumer kinds.
jest.mock("../../../core/consumers/pegasus/driver", () => ({
  pegasus: jest.requireActual<{ toy: unknown }>("./toy-consumer").toy,
}));

// The fake servers take no writes.
jest.mock("../../../core/zookeeper/server/probe", () => ({
  ...jest.requireActual<object>("../../../core/zookeeper/server/probe"),
  awaitConfirmedWrite: async () => new Date(),
}));
// The injected failures last, so the recovery gets one attempt instead of two minutes.
jest.mock("../../../core/operations/migration/recovery/unattended-recovery", () => {
  const actual = jest.requireActual<typeof Recovery>(
    "../../../core/operations/migration/recovery/unattended-recovery",
  );
  const recoverUnattended: typeof actual.recoverUnattended = (args, caller) =>
    actual.recoverUnattended(args, caller, { timeoutMs: 0 });
  return { ...actual, recoverUnattended };
});

const consumer = { kind: "toy", name: "toy", players: { toy1: { connection: { host: "10.0.0.61" } } } };
const BROKEN = new MigrationError("fake-failure", "broken");
const UNREACHABLE = new HostUnreachable("toy1", {
  code: "ssh-unreachable",
  failureCause: "unreachable",
  reason: "no answer",
  fix: "Start it.",
});

let state: { on: string; isPaused: boolean };
/** The errors to inject, by step id or under the key `undo`. */
let failing: Record<string, Error>;

beforeEach(() => {
  [state, failing] = [{ on: "source", isPaused: false }, {}];
  setProgressSink(() => undefined);
  fake.runtime.hosts.set("toy1", fakeIdleHost(new FakeHost("toy1")));
  setServerState(NEW, "serving");
  // The consumer's host can reach every server.
  fake.runtime.host("toy1").dial = async () => createFakeServerSocket("follower");
  // Report possible consumer writes on the target, so that returning to the source needs a rollback rather than an undo.
  jest
    .spyOn(toy, "hasPossibleWrites")
    .mockImplementation(async ({ to, past }) => to.side === "target" && past.placement.on === "source");
  jest
    .spyOn(toy, "planFence")
    .mockImplementation((move) => [buildToyStage(move, "fence", ["pause", "resume"])]);
  jest
    .spyOn(toy, "planRepoint")
    .mockImplementation((move) => [
      buildToyStage(move, "repoint", [move.to.side]),
      buildToyStage(move, "release", ["resume"]),
      buildToyStage(move, "repoint", ["restart"]),
    ]);
  jest.replaceProperty(handlers, play.kind, {
    ...play.handler,
    async apply({ step: { id } }) {
      if (id === "pause") state.isPaused = true;
      if (failing[id]) throw failing[id];
      if (id === "resume") state.isPaused = false;
      if (id === "source" || id === "target") state.on = id;
      return undefined;
    },
    async undo() {
      if (failing["undo"]) throw failing["undo"];
      state.isPaused = false;
    },
  });
});
afterEach(() => jest.restoreAllMocks());

function buildArguments(active: ActiveSide, more: object = {}): Properties {
  const sides = { source: EXISTING_ENSEMBLE, target: buildEnsembleInput() };
  return {
    ...sides,
    reports: fake.folder,
    strategy: { kind: "none" },
    consumers: [consumer],
    active,
    ...more,
  };
}

/** @returns the error message, or an empty string on success */
async function checkAndApplyResources(...resources: (readonly [Lifecycle, Properties])[]): Promise<string> {
  for (const [resource, args] of resources)
    expect((await resource.check({}, args)).failures ?? []).toEqual([]);
  try {
    for (const [resource, args] of resources) await resource.update("", {}, args);
    return "";
  } catch (error) {
    return (error as Error).message;
  }
}

function simulatePulumiUp(active: ActiveSide, more?: object): Promise<string> {
  const args = buildArguments(active, more);
  return checkAndApplyResources(
    [migrationLifecycle, args],
    [repointLifecycle, { consumer, migration: args }],
  );
}

/** Removes the injected failures, then expects `pulumi up` to leave the consumer unpaused on the `active` side. */
async function clearFailuresAndExpectUpToSucceed(active: ActiveSide, more?: object): Promise<void> {
  failing = {};
  expect(await simulatePulumiUp(active, more)).toBe("");
  expect(state).toEqual({ on: active, isPaused: false });
}

const SIDES = ["source", "target"] as const;
const ROLL_BACK = { onFailure: "rollBack" };

test("a consumer is repointed before its data is there: up moves first", async () => {
  expect(
    await checkAndApplyResources([repointLifecycle, { consumer, migration: buildArguments("target") }]),
  ).toContain("Run pulumi up");
  await clearFailuresAndExpectUpToSucceed("target");
});

test("a repointing fails after the writers were resumed: up finishes it", async () => {
  failing = { restart: BROKEN };
  expect(await simulatePulumiUp("target")).toMatch(
    /Check whether it works.*pulumi up again. Roll back: .* \[consumer-not-restarted\]\n.* toy has not passed the checks.* may be down/,
  );
  await clearFailuresAndExpectUpToSucceed("target");
});

test("a consumer whose host was out of reach after a move of no data is resumed without another command", async () => {
  const outages = [UNREACHABLE];
  Object.defineProperty(failing, "target", { get: () => outages[0] });
  const handler = handlers[play.kind]!;
  jest.replaceProperty(handlers, play.kind, {
    ...handler,
    apply: (context) => handler.apply(context).finally(() => context.step.id === "target" && outages.pop()),
  });
  expect(await simulatePulumiUp("target")).toContain("[cutover-recovered]");
  expect(state).toEqual({ on: "target", isPaused: false });
});

test("after an automatic rollback, up moves again", async () => {
  failing = { target: BROKEN };
  expect(await simulatePulumiUp("target", ROLL_BACK)).toMatch(/Rolled back.*run pulumi up again/);
  await clearFailuresAndExpectUpToSucceed("target", ROLL_BACK);
});

test("a repointing accepts the loss that its token names, but the automatic rollback accepts none", async () => {
  const loss: Loss = {
    kind: "toy",
    continues: "target",
    run: undefined,
    hosts: [],
    zxid: undefined,
    outcome: "empty",
  };
  const handler = handlers[play.kind]!;
  jest.replaceProperty(handlers, play.kind, {
    ...handler,
    async apply(context) {
      const { consent } = context.runtime;
      if (SIDES.some((side) => side === context.step.id) && !consent.accepts(loss))
        throw new DecisionRequiredError("fake-loss", "Records are missing.", { advice: consent.offer(loss) });
      return handler.apply(context);
    },
  });
  const refused = await simulatePulumiUp("target", ROLL_BACK);
  expect(refused).not.toMatch(/Roll(ed|ing) back/);
  const acceptLoss = readLossTokens(refused);
  failing = { target: BROKEN };
  expect(await simulatePulumiUp("target", { ...ROLL_BACK, acceptLoss })).toMatch(/fake-failure.*fake-loss/s);
  await clearFailuresAndExpectUpToSucceed("source", { acceptLoss });
});

test("a step that needs a decision is the only one to give advice", async () => {
  failing = { target: new DecisionRequiredError("fake-failure", "Only rolling back keeps it.") };
  expect(await simulatePulumiUp("target")).toMatch(
    /keeps it. \[fake-failure\]\ntoy stays paused. \[consumer-stays-fenced\]\nWRITES ARE PAUSED: [^\n]*$/,
  );
  await clearFailuresAndExpectUpToSucceed("source");
});

describe.each(SIDES)("up with active: %s", (side) => {
  test("after an automatic rollback that failed too", async () => {
    const injectPauseFailure = () => ((failing["pause"] = BROKEN), BROKEN);
    Object.defineProperty(failing, "target", { get: injectPauseFailure });
    const failed = await simulatePulumiUp("target", ROLL_BACK);
    expect(failed).toMatch(
      /failed too: toy1: pause: broken.*return to source: pulumi config set active source/s,
    );
    expect(failed).not.toContain("Repeating the command continues the rollback");
    await clearFailuresAndExpectUpToSucceed(side, ROLL_BACK);
  });

  test("after a repointing to the source that failed", async () => {
    await clearFailuresAndExpectUpToSucceed("target");
    failing = { source: BROKEN };
    expect(await simulatePulumiUp("source")).toMatch(
      /Continue rolling back.*To cancel it: set active: target/,
    );
    await clearFailuresAndExpectUpToSucceed(side);
  });

  test("after a rollback that stopped past its fence, and could not be recovered", async () => {
    await clearFailuresAndExpectUpToSucceed("target");
    failing = { pause: BROKEN, undo: UNREACHABLE };
    expect(await simulatePulumiUp("source")).toContain("Repeating the command continues the rollback");
    await clearFailuresAndExpectUpToSucceed(side);
  });

  test("after a rollback that failed past its fence, and has resumed the consumer on the target", async () => {
    await clearFailuresAndExpectUpToSucceed("target");
    failing = { pause: BROKEN };
    expect(await simulatePulumiUp("source")).toContain("[cutover-recovered]");
    expect(state).toEqual({ on: "target", isPaused: false });
    await clearFailuresAndExpectUpToSucceed(side);
  });

  describe.each([
    ["source", "target"],
    ["target", "source"],
  ] as const)("with the consumer left paused on the %s, after a failed move to the %s", (from, to) => {
    const pause = to === "source" ? createRefusal() : BROKEN;

    beforeEach(async () => {
      if (from === "source") await clearFailuresAndExpectUpToSucceed("target");
      failing = { [from]: BROKEN };
      await simulatePulumiUp(from);
    });

    test("whose recovery has resumed the consumer where the data is", async () => {
      failing = { pause };
      expect(await simulatePulumiUp(to)).toContain("[cutover-recovered]");
      expect(state).toEqual({ on: from, isPaused: false });
      await clearFailuresAndExpectUpToSucceed(side);
    });

    test("whose recovery has left the consumer paused, because it still fails there", async () => {
      failing = { pause, [from]: BROKEN };
      const error = await simulatePulumiUp(to);
      expect(error).toMatch(/toy stays paused[^.]*\. \[consumer-stays-fenced\]/);
      expect(error).toContain(`Or return to ${to}: run the same command again.`);
      expect(state.isPaused).toBe(true);
      await clearFailuresAndExpectUpToSucceed(side);
    });
  });

  test.each(SIDES)("after a move to the %s that could not be undone", async (to) => {
    if (to === "source") await clearFailuresAndExpectUpToSucceed("target");
    failing = { pause: createRefusal(), undo: UNREACHABLE };
    expect(await simulatePulumiUp(to)).toMatch(
      new RegExp(`Bring the host back.*the same command continues to the ${to}`, "s"),
    );
    await clearFailuresAndExpectUpToSucceed(side);
  });
});

function createRefusal(): Refusal {
  return new Refusal([
    { code: "fake-failure", where: "toy1", found: "a player", expected: "none", fix: "End it." },
  ]);
}
