/** Repeats on the lab what a sequence has done on the model, and expects the same observations after each command. */
import { spawnSync } from "node:child_process";
import { isDeepStrictEqual } from "node:util";
import { getCheckoutDir } from "../../lab/layout";
import { pollUntil } from "../../lab/wait";
import { createConfiguration } from "../../unit/model/explorer/configuration";
import { listErrorCodes, performCommand, type Interrupter } from "../../unit/model/explorer/driver";
import { formatCommand, formatSequence, isEvent } from "../../unit/model/explorer/sequence";
import type { Trace, TraceStep } from "../../unit/model/explorer/trace";
import { OLDER_VERSION } from "../harness/members";
import { Stage } from "../harness/stage";
import { canInject, queryOwnMode } from "./events";
import { LabDriver } from "./lab-driver";

const OBSERVERS = 2;

/**
 * Runs sequences on the model, in a separate process because the model replaces the product's modules and clock.
 * @param args the options of `npm run explore`
 */
export function traceOnModel(args: readonly string[]): Trace[] {
  const { status, stdout, stderr } = spawnSync(
    process.execPath,
    ["scripts/explore.mjs", "--trace", ...args],
    {
      cwd: getCheckoutDir(),
      encoding: "utf8",
    },
  );
  if (status !== 0) throw new Error(`the explorer has failed:\n${stdout}${stderr}`);
  return stdout.split("\n").flatMap((line) => (line.startsWith("{") ? [JSON.parse(line) as Trace] : []));
}

export function canRunOnLab({ topology, steps }: Trace): boolean {
  const events = steps.flatMap(({ command }) =>
    isEvent(command) ? [command] : (command.interruption?.event ?? []),
  );
  // The lab's stack runs the packaged program, whose addresses are always known.
  const isModelOnly = (arg: string) => arg === "--unknown" || arg.startsWith("restoreFrom=");
  // The lab stops just after a journal entry and just before the next. The model also stops inside a step.
  const points = steps.flatMap(({ command }) => command.interruption?.point ?? []);
  const stopsInsideStep = points.some(
    (point) => point.startsWith("before ") || Number(point.split("#")[1]) > 2,
  );
  return (
    topology.firewall === "true" &&
    topology.ttl === "false" &&
    topology.shared === "false" &&
    topology.names === "false" &&
    topology.addresses === "fixed" &&
    events.every(canInject) &&
    !stopsInsideStep &&
    !steps.some(({ command }) => command.name === "second" || command.args.some(isModelOnly))
  );
}

/** Registers the hook that shuts each test's lab down, and returns the function that a test calls. */
export function useLabComparison(): (trace: Trace) => Promise<void> {
  const stage = new Stage(false, {});
  let driver: LabDriver | undefined;
  afterEach(async () => {
    await driver?.stopStandby();
    await stage.shutDown();
  });
  return async (trace) => {
    await bootHosts(stage, trace);
    driver = new LabDriver(stage, trace.topology);
    await driver.clients.createCounter();
    await expectSameSteps(stage, driver, trace);
    expect(trace.violations).toEqual([]);
  };
}

function bootHosts(stage: Stage, { topology, steps }: Trace): Promise<void> {
  const mentioned = JSON.stringify(steps).match(/(?<=zk-new)\d/g) ?? [];
  const sourceVoters = Number(topology.source);
  const hostCounts = {
    "old-zookeeper": sourceVoters + (topology.observers === "true" ? OBSERVERS : 0),
    "new-zookeeper": Math.max(...[topology.target, ...mentioned].map(Number)),
    app: 1,
  };
  // The model installs a 3.7 as well, so that each `version=` of a sequence is the same kind of change on both.
  return stage.boot({
    scenario: "apps",
    systemd: true,
    sourceVoters,
    hostCounts,
    targetVersion: OLDER_VERSION,
  });
}

async function expectSameSteps(stage: Stage, driver: LabDriver, planned: Trace): Promise<void> {
  const { topology } = planned;
  let trace = planned;
  let configuration = createConfiguration(Number(topology.target), topology.consumer === "true");
  for (let remaining = planned.steps.length; remaining > 0; remaining--) {
    trace = await adoptLabLeaders(stage, trace, trace.steps.length - remaining);
    const step = trace.steps.at(-remaining)!;
    const { command } = step;
    const startedAt = performance.now();
    let pending = command.interruption;
    const interrupt: Interrupter = (point) => {
      if (point !== pending?.point) return undefined;
      pending = undefined;
      return command.interruption!.event;
    };
    const result = await performCommand(driver, command, { configuration, interrupt: pending && interrupt });
    const { preview, outcome } = result;
    configuration = result.configuration;
    const end = outcome?.end ?? (preview?.end === "failed" ? "refused" : "succeeded");
    const { error = "", output = {} } = outcome ?? preview ?? {};
    const disagree = (difference: string) =>
      new Error([`${formatCommand(command)}: ${difference}`, ...Object.values(output)].join("\n"));
    if (pending) throw disagree("the crash point was not reached");
    if (end !== step.end)
      throw disagree(`${end} on the lab, but ${step.end} on the model ${step.codes.join()}`);
    const difference = await findDifference(stage, driver, step).catch(String);
    if (difference) throw disagree(difference);
    const seconds = Math.round((performance.now() - startedAt) / 1000);
    const summary = [end, ...listErrorCodes(error), `status ${step.status}`, `${seconds} s`].join(", ");
    process.stdout.write(`${formatCommand(command)} → ${summary}\n`);
  }
  expect(trace.violations).toEqual([]);
}

/**
 * Among servers with the same data, timing decides an election, and the leader decides the order of restarts. If the lab
 * has elected other leaders, the model runs again with those from the step at `position` on.
 */
async function adoptLabLeaders({ lab }: Stage, trace: Trace, position: number): Promise<Trace> {
  const { serving = [], leaders = [] } = trace.steps[position - 1] ?? {};
  const followers = serving.filter((name) => !leaders.includes(name));
  const modes = await Promise.all(followers.map((name) => queryOwnMode(lab.host(name))));
  const elected = followers.filter((_, index) => modes[index] === "leader");
  if (elected.length === 0) return trace;
  const commands = trace.steps
    .map(({ command }) => command)
    .toSpliced(position, 0, { name: "lead", args: elected });
  return traceOnModel(["--replay", formatSequence({ topology: trace.topology, commands })])[0]!;
}

async function findDifference(
  { lab }: Stage,
  driver: LabDriver,
  step: TraceStep,
): Promise<string | undefined> {
  const compareHosts = async () => {
    const modes = await Promise.all(lab.specs.map(({ name }) => queryOwnMode(lab.host(name))));
    const serving = lab.specs.filter((_, index) => modes[index]).map(({ name }) => name);
    return (
      compare("serving", serving, step.serving) ??
      compare("clients", await driver.clients.write(), step.clients)
    );
  };
  // Elections and timeouts take no time on the model.
  await pollUntil("the hosts settle", compareHosts);
  const { level, text } = await driver.status();
  return (
    (step.status &&
      compare(
        `status (${text})`,
        step.isStandbyRunning && step.status === "warning" && level === "ok" ? "warning" : level,
        step.status,
      )) ??
    (step.activeSide && compare("activeSide", await driver.readActiveSide(), step.activeSide)) ??
    // The hosts must not merely have passed through the expected state.
    compareHosts()
  );
}

function compare(subject: string, onLab: unknown, onModel: unknown): string | undefined {
  if (isDeepStrictEqual(onLab, onModel)) return undefined;
  return `${subject}: ${JSON.stringify(onLab)} on the lab, but ${JSON.stringify(onModel)} on the model`;
}
