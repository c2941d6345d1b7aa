/**
 * What each test tier runs. A part is a shell command that can also be run on its own.
 *
 * @typedef {object} Part
 * @property {string} name
 * @property {string} command a shell command, run in the checkout
 * @property {number} minutes timeout, generous enough that only a hanging part reaches it
 * @property {"set-up" | "quick" | "alone" | "long" | "beside"} runs see schedule.mjs
 * @property {boolean} [usesLab]
 * @property {boolean} [usesPulumi]
 * @property {boolean} [prepares] later parts need what it leaves on the machine, so every shard runs it
 */
import { randomInt } from "node:crypto";
import { selectE2eFiles } from "../journeys.mjs";
import { SetupError } from "../setup/steps.mjs";

/** @returns {Part[]} */
export function listTierParts(tier) {
  return TIERS[tier]();
}

/** @returns {Part[]} the set-up, and a part for each of the named end-to-end files or groups */
export function listE2eParts(names) {
  return [SET_UP, ...toE2eParts(names)];
}

/**
 * Deals the parts out in turn, which spreads the long ones because they are listed together. Every shard gets the parts
 * that prepare the machine.
 *
 * @param {Part[]} parts
 * @param {string} shard `N/TOTAL`, where N counts from 1
 * @throws SetupError if `shard` has another form
 */
export function selectShard(parts, shard) {
  const [number, total] = /^(\d+)\/(\d+)$/.exec(shard)?.slice(1).map(Number) ?? [];
  if (!(number >= 1 && number <= total))
    throw new SetupError(`--shard: found "${shard}"; expected N/TOTAL with N from 1 to TOTAL, such as 2/16.`);
  const dealt = parts.filter((part) => !part.prepares);
  return parts.filter((part) => part.prepares || dealt.indexOf(part) % total === number - 1);
}

const TIERS = {
  check: () => [UNIT, ...STATIC_CHECKS],
  test: () => [UNIT, TYPES, FIXED_SEQUENCES, ...toE2eParts(["round-trip"]), WORKLOAD],
  ci: () => [...CI_BASE, toModelPart(1), ...toE2eParts(CI_E2E)],
  release: () => [...CI_BASE, toModelPart(5), toExplorerPart(3), ...toE2eParts([])],
  nightly: () => [...CI_BASE, toModelPart(40), toExplorerPart(30), ...NIGHTLY_SUITES, ...toE2eParts([])],
};

const SET_UP = { name: "set-up", command: "nice npm run setup", minutes: 40, runs: "set-up", prepares: true };
const UNIT = toQuickPart("unit", "test:unit");
const TYPES = toQuickPart("types");
const FIXED_SEQUENCES = { ...toQuickPart("sequences", "explore -- --seed 1 --sequences 40"), runs: "beside" };
const WORKLOAD = toLabPart("workload", "npm run workload -- --seed 1 --transactions 6000");
const GRIDS = { ...toQuickPart("grids", "explore -- --grids --no-shrink"), minutes: 40, runs: "beside" };
const DEMO = { ...toLabPart("demo", "npm run demo"), usesPulumi: true };

/** The slowest come first, so that no slow check starts last. */
const STATIC_CHECKS = [
  toQuickPart("lint"),
  toQuickPart("format", "format:check"),
  toQuickPart("dead-code"),
  toQuickPart("imports"),
  TYPES,
  { ...toQuickPart("build"), prepares: true },
];

const CI_BASE = [
  SET_UP,
  // The part `model` runs that directory.
  toQuickPart("unit", "test:unit -- --testPathIgnorePatterns=test/unit/model/"),
  ...STATIC_CHECKS,
  toQuickPart("shellcheck"),
  { name: "contract", command: "npm run test:contract", minutes: 25, runs: "alone" },
  FIXED_SEQUENCES,
  WORKLOAD,
  GRIDS,
];

/** A fixed list, because every end-to-end file imports all of core/, so any change may affect any of them. */
const CI_E2E = [
  "round-trip",
  "up-and-destroy",
  "forward-back-forward",
  "pegasus-pulumi",
  "chaos",
  "init-forwarding",
  "example-clickhouse",
  "preflight",
];

/** The release gate's files, roughly by duration, so that all cores finish together. Unlisted files run first. */
const E2E_LONGEST_FIRST = [
  "cutover-faults",
  "round-trip-faults",
  "interrupted-up",
  "lifecycle",
  "documented-commands",
  "lost-hosts",
  "error-advice",
  "standby",
  "abandoned-ensemble",
  "ensemble-changes",
  "returning-member",
  "chaos",
  "clickhouse-live-faults",
  "snapshot-faults",
  "secured-ensembles",
  "live",
  "forward-back-forward",
  "pegasus-pulumi",
  "example-clickhouse",
  "linearizability",
  "source-data-files",
  "layout-cloudera",
  "up-and-destroy",
  "init-forwarding",
  "preflight",
  "round-trip",
];

/** Checks that the first command a new contributor runs works in a clone with nothing installed. */
const FRESH_CLONE_COMMAND =
  'clone=$(mktemp -d) && git clone --quiet . "$clone" && npm --prefix "$clone" test && rm -rf "$clone"';

/** The full `chaos` and `versions` suites take hours each, so even the nightly tier runs samples. */
const NIGHTLY_SUITES = [
  { ...toLabPart("mutants", "npm run mutants -- --lab"), minutes: 60 },
  { name: "fuzz", command: "npm run fuzz", minutes: 60, runs: "long" },
  ...Object.entries({
    "crash-points": "--no-relays --points 8",
    "crash-points-unforwarded": "--scenario unforwarded --no-relays --points 4",
    "crash-points-18.16": "--scenario clickhouse-18.16 --no-relays --points 4",
    "crash-points-tls": "--scenario tls --no-relays --points 4",
    "unreachable-hosts": "--fault unreachable --points 8",
  }).map(([name, options]) => toLabPart(name, `npm run chaos -- --lanes 1 ${options}`)),
  ...["3.4.5", "3.4.14", "3.7.1", "3.9.4"].map(toLongWorkloadPart),
  toLabPart("versions", "npm run versions -- --sample"),
  toLabPart("fresh-clone", FRESH_CLONE_COMMAND),
  DEMO,
  { ...DEMO, name: "demo-keep", command: "npm run demo -- --keep && npm run lab -- down" },
  { name: "actionlint", command: "npm run actionlint", minutes: 15, runs: "long" },
];

function toQuickPart(name, script = name) {
  return { name, command: `npm run ${script}`, minutes: 15, runs: "quick" };
}

function toLabPart(name, command) {
  return { name, command, minutes: 40, runs: "long", usesLab: true };
}

/**
 * The model tests get one worker, because they share the cores with the labs.
 * @param {number} scale multiplies the number of sampled cases
 */
function toModelPart(scale) {
  const command = `PULUMI_ZOOKEEPER_MODEL_CASES=${scale} npm run test:model -- --maxWorkers=1`;
  return { name: "model", command, minutes: 30 + 5 * scale, runs: "beside" };
}

/** The seed is chosen here because the results show a part's command, even if its log is not kept. */
function toExplorerPart(minutes) {
  const command = `npm run explore -- --seed ${randomInt(1, 1_000_000)} --minutes ${minutes} --no-shrink`;
  return { name: "explore", command, minutes: minutes + 10, runs: "beside" };
}

/** An odd seed, because an even one provokes a bug of 3.4.5 that may rightly stop a live move. */
function toLongWorkloadPart(source) {
  const options = `--seed ${2 * randomInt(500_000) + 1} --source ${source} --transactions 250000`;
  return toLabPart(`workload-${source}`, `npm run workload -- ${options}`);
}

function toE2eParts(names) {
  const getSortPosition = ({ name }) => E2E_LONGEST_FIRST.indexOf(name);
  return selectE2eFiles(names)
    .toSorted((first, second) => getSortPosition(first) - getSortPosition(second))
    .map(({ name, usesPulumi }) => ({ ...toLabPart(name, `npm run test:journeys -- ${name}`), usesPulumi }));
}
