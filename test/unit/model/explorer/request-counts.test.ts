/**
 * Pins how many requests each command sends to each host, so that a change shows its cost in review. A read that is answered from
 * the cache is not counted. After an intended change, run: npm run test:unit -- request-counts -u
 */
import "../operator";
import { basename } from "node:path";
import { compareHostNames } from "../../../../core/arguments/hosts";
import type { Script } from "../../../../core/host/contract";
import { ModelHost } from "../model-host";
import { performCommand } from "./driver";
import { parseSequence } from "./sequence";
import { Simulation } from "./simulation";

const { topology } = parseSequence("replicas=clickhouse");

/** The life of one stack. Each command continues from the previous one, and every `up` includes its preview. */
const COMMANDS = [
  ["the first preview", "preview active=target"],
  ["installation and migration", "up active=target"],
  ["status", "status"],
  ["up without a change", "up"],
  ["recover without an interrupted run", "recover-writes"],
  ["rollback", "up active=source"],
  ["standby until it is ready", "standby"],
  ["migration from a standby", "up active=target"],
  ["destroy", "destroy"],
  ["migration after a destroy", "up active=target"],
  ["finalizing", "up finalized=true"],
  ["rolling change", "up heap=512m"],
] as const;

const nameScript = ({ name }: Script<never, unknown>) => name;
/** Leaves out what differs between runs or hosts, such as a zxid or a pid. */
const nameFile = (path: string) => basename(path).replace(/\b[0-9a-f]+$|\b[0-9a-f]{8,}\b/g, "*");

/** Names the request that a call of each method sends. The model's streams and ranges use `readFile` and `writeFile`. */
const REQUEST_NAMES = {
  query: nameScript,
  exec: nameScript,
  spawn: nameScript,
  run: ([program]: readonly string[]) => `run ${program}`,
  userCommand: () => "a user's command",
  readFile: (path: string) => `read ${nameFile(path)}`,
  writeFile: (path: string) => `write ${nameFile(path)}`,
  append: (path: string) => `append to ${nameFile(path)}`,
  dial: (port: number) => `dial port ${port}`,
};

interface Request {
  readonly name: string;
  readonly host: string;
}

const requests: Request[] = [];
const simulation = new Simulation(topology);

const methods = ModelHost.prototype as unknown as Record<string, (...args: never[]) => Promise<unknown>>;
for (const [method, nameRequest] of Object.entries<(...args: never[]) => string>(REQUEST_NAMES)) {
  const original = methods[method]!;
  methods[method] = function (this: ModelHost, ...args) {
    requests.push({ name: nameRequest(...args), host: this.name });
    return original.apply(this, args);
  };
}

test.each(COMMANDS)("%s", async (_title, text) => {
  requests.length = 0;
  await runSuccessfully(text);
  expect(formatCounts()).toMatchSnapshot();
});

async function runSuccessfully(text: string): Promise<void> {
  const { driver, configuration } = simulation;
  if (text === "status") return expect(await driver.status()).toMatchObject({ level: "ok" });
  const [command] = parseSequence(`default; ${text}`).commands;
  const result = await performCommand(driver, command!, { configuration });
  expect(result.outcome ?? result.preview).toMatchObject({ end: "succeeded", error: "" });
  simulation.configuration = result.configuration;
}

/** Formats a table with a column for each host and a row for each request, below their sums. */
function formatCounts(): string {
  const hosts = [...new Set(requests.map(({ host }) => host))].sort(compareHostNames);
  const formatRow = (label: string, cells: readonly (string | number)[]) =>
    label.slice(0, 39).padEnd(40) + cells.map((cell) => String(cell || ".").padStart(9)).join("");
  const formatRequests = (label: string, selected: readonly Request[]) => {
    const counts = hosts.map((name) => selected.filter(({ host }) => host === name).length);
    return formatRow(label, [selected.length, ...counts]);
  };
  const byName = [...Map.groupBy(requests, ({ name }) => name)].sort(([a], [b]) => (a < b ? -1 : 1));
  const rows = byName.map(([name, selected]) => formatRequests(name, selected));
  return ["", formatRow("", ["all", ...hosts]), formatRequests("ALL REQUESTS", requests), ...rows, ""].join(
    "\n",
  );
}
