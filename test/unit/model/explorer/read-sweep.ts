/**
 * Tests that what could not be observed is never taken for absent. Records the reads of a command that has something to
 * refuse or to warn of, and repeats the command with each read failing in turn. A new read is therefore found by itself.
 *
 * A read is a script, a program, a file or a dialled port. It fails every time, while its host answers everything else.
 */
import { CommandFailed, HostUnreachable } from "../../../../core/engine/errors";
import { groupBy } from "../../../../core/engine/group-by";
import type { Script } from "../../../../core/host/contract";
import { listLossOffers } from "../../../loss-tokens";
import { ModelHost } from "../model-host";
import { sampleCases } from "../sample";
import { applyEdits } from "./configuration";
import { HAZARDS, type Hazard } from "./hazards";
import { parseSequence, type Event } from "./sequence";
import { createSimulator, type Simulation } from "./simulation";

export interface SweepOptions {
  /** A regular expression that selects hazards by name. @default all */
  readonly hazard?: string;
  /** A regular expression that selects reads. @default all */
  readonly read?: string;
  /** How many faults are tried for each hazard. @default all */
  readonly sample?: number;
}

interface Fault {
  readonly read: string;
  readonly hosts: readonly string[];
  readonly mode: "connection lost" | "exit code 1";
}

/** @returns a line for each run that has lost its refusal or warning without saying so, or has violated a property */
export async function sweepReads(options: SweepOptions, log?: (line: string) => void): Promise<string[]> {
  const findings: string[] = [];
  let total = 0;
  for (const hazard of HAZARDS.filter(({ name }) => name.match(options.hazard ?? ""))) {
    const start = await simulate(parseSequence(hazard.opening));
    hazard.prepare?.(start.driver.cluster);
    for (const event of hazard.later ? parseSequence(`default; ${hazard.later}`).commands : [])
      await start.driver.inject(event as Event);
    const restore = hazard.override?.();
    const { runs, silent } = await sweepHazard(await withShownToken(hazard, start), start, options).finally(
      restore,
    );
    log?.([`${hazard.name}: ${runs} runs`, ...silent].join("\n  "));
    findings.push(...silent);
    total += runs;
  }
  if (total === 0) throw new Error("no read was selected");
  log?.(`${total} runs, ${findings.length} silent`);
  return findings;
}

const simulate = createSimulator({ property: "no crash" });

const INJECTED_REASON = "injected failure";
const ADMITS_FAILURE = new RegExp(
  `${INJECTED_REASON}|could not (be checked|check|look)|whoever else uses|: unreachable|does not answer in time`,
);

/** Replaces `acceptLoss=shown` with the first token that a preview without faults prints. */
async function withShownToken(hazard: Hazard, start: Simulation): Promise<Hazard> {
  const shown = " acceptLoss=shown";
  if (!hazard.command.includes(shown)) return hazard;
  const command = hazard.command.replace(shown, "");
  const [offer] = listLossOffers((await runCommand(start, command, () => undefined)).text);
  return { ...hazard, command: `${command} ${offer!.setting}=${offer!.token}` };
}

async function sweepHazard(
  hazard: Hazard,
  start: Simulation,
  { read = "", sample = Infinity }: SweepOptions,
) {
  const hostsByRead = new Map<string, Set<string>>();
  const baseline = await runCommand(start, hazard.command, (host, name) => {
    if (name.match(read)) hostsByRead.getOrInsert(name, new Set()).add(host);
  });
  if (!hazard.reports.test(baseline.text))
    return { runs: 1, silent: [`not reported even without a fault: ${baseline.text}`] };
  const faults = sampleCases(
    [...hostsByRead].flatMap(([name, hosts]) => listFaults(name, [...hosts].sort())),
    sample,
  );
  const silent: string[] = [];
  for (const fault of faults) {
    const { hasFailed, text, violation, hasRestarted } = await runCommand(
      start,
      hazard.command,
      (host, name) => {
        if (name === fault.read && fault.hosts.includes(host)) throw createError(host, fault);
      },
    );
    const admits = text
      .split("\n")
      .some((line) => !baseline.text.includes(line) && ADMITS_FAILURE.test(line));
    const isAvoided = hazard.needsForwarding && !text.includes("hosts forward their client port");
    const isReported = hasFailed || hazard.reports.test(text) || admits || isAvoided;
    const where = `${fault.read} on ${fault.hosts.join(" ")}, ${fault.mode}`;
    if (violation) silent.push(`${where}: ${violation}`);
    else if (hasRestarted && !baseline.hasRestarted) silent.push(`${where}: a server was stopped or started`);
    else if (!isReported) silent.push(`${where}: silent`);
  }
  return { runs: faults.length, silent };
}

/** A read fails on the first host of a side, which is where a single host's hazard is, on the whole side, and everywhere. */
function listFaults(read: string, readers: readonly string[]): Fault[] {
  const sides = groupBy(readers, (name) => name.replace(/\d+$/, ""));
  const scopes = groupBy([...sides.map(([first]) => [first]), ...sides, readers], String);
  const modes: Fault["mode"][] = read.startsWith("dial ")
    ? ["connection lost"]
    : ["connection lost", "exit code 1"];
  return scopes.flatMap(([hosts]) => modes.map((mode) => ({ read, hosts, mode })));
}

function createError(host: string, { read, mode }: Fault): Error {
  if (mode === "exit code 1") return new CommandFailed(host, read, { code: 1, output: INJECTED_REASON });
  return new HostUnreachable(host, {
    code: "ssh-connection-lost",
    failureCause: "disconnected",
    reason: INJECTED_REASON,
    fix: "",
  });
}

/** Called before each read, which fails if this throws. */
type ReadListener = (host: string, read: string) => void;

async function runCommand(start: Simulation, command: string, listener: ReadListener) {
  const { driver, configuration } = start.copy();
  const perform = () => {
    if (command === "destroy") return driver.destroy();
    if (command === "recover") return driver.recoverWrites();
    return driver.preview({ configuration: applyEdits(configuration, command.split(" ")) });
  };
  const restore = interceptReads(listener);
  try {
    if (command === "status") {
      const { text, forwarded } = await driver.status();
      return { hasFailed: false, text: `${text}\n${JSON.stringify(forwarded)}` };
    }
    const { end, error, output } = await perform();
    const text = [error, ...Object.values(output)].join("\n");
    const isNew = start.driver.ledger.violation === undefined;
    return {
      hasFailed: end === "failed",
      hasRestarted: driver.restarters.length > 0,
      text,
      violation: isNew ? driver.ledger.violation?.summary : undefined,
    };
  } finally {
    restore();
  }
}

/** Names the read that a call of each method makes. The model's other ways to read a file use `readFile`. */
const READ_NAMES = {
  query: ({ name }: Script<never, unknown>) => name,
  spawn: ({ name }: Script<never, unknown>) => name,
  run: (argv: readonly string[]) => `run ${argv.join(" ")}`,
  readFile: (path: string) => `read ${path.replace(/(log|snapshot)\.\w+$/, "$1.*")}`,
  dial: (port: number, address = "itself") => `dial ${address}:${port}`,
};

/** @returns a function that ends the interception */
function interceptReads(listener: ReadListener): () => void {
  const methods = ModelHost.prototype as unknown as Record<string, (...args: never[]) => Promise<unknown>>;
  const originals: typeof methods = {};
  for (const [method, nameRead] of Object.entries<(...args: never[]) => string>(READ_NAMES)) {
    const original = (originals[method] = methods[method]!);
    methods[method] = async function (this: ModelHost, ...args) {
      listener(this.name, nameRead(...args));
      return original.apply(this, args);
    };
  }
  return () => void Object.assign(methods, originals);
}
