/**
 * What each test tier runs: `check` (static checks), `test` (`npm test`), `ci` and `all` (`.ci/run`). A tier is a list of
 * parts, and a part is a shell command that can also be run on its own.
 *
 * @typedef {object} Part
 * @property {string} name
 * @property {string} command a shell command, run in the checkout
 * @property {number} minutes timeout, generous enough that only a hanging part reaches it
 * @property {"set-up" | "quick" | "alone" | "long" | "idle"} runs when it is scheduled; see schedule.mjs
 * @property {boolean} [usesLab] whether it needs a lab, which is a set of hosts with real servers
 * @property {boolean} [usesPulumi]
 */
import { selectE2eFiles } from "../journeys.mjs";

/**
 * @param {"test" | "ci" | "all" | "check"} tier `check` has only the static checks
 * @returns {Part[]}
 */
export function listTierParts(tier) {
  return TIERS[tier]();
}

/** @returns {Part[]} the set-up, and a part for each of the named end-to-end files or groups */
export function listE2eParts(names) {
  return [SET_UP, ...toE2eParts(names)];
}

const TIERS = {
  check: () => STATIC_CHECKS,
  test: () => [UNIT, TYPES, ...toE2eParts(["round-trip"])],
  ci: () => [
    ...CI_BASE,
    toContractPart({ omitted: SLOW_CONTRACT_FILES }),
    toModelPart({ scale: 0.08 }),
    ...toE2eParts(CI_E2E),
  ],
  all: () => [
    ...CI_BASE,
    toContractPart({ omitted: [] }),
    UUTILS,
    toModelPart({ scale: 0.1 }),
    ...toE2eParts(ALL_E2E, [DEMO]),
  ],
};

const SET_UP = { name: "set-up", command: "nice npm run setup", minutes: 40, runs: "set-up" };
const UNIT = toQuickPart("unit", "test:unit -- --testPathIgnorePatterns=test/unit/model/");
const TYPES = toQuickPart("types");
const SEQUENCES = toIdlePart("sequences", "npm run explore -- --seed 1 --sequences 40");
const WORKLOAD = toLabPart("workload", "npm run workload -- --seed 1 --transactions 6000");
const SAMPLED_READS = toIdlePart("reads", "npm run explore -- --reads --sample 10");
const DEMO = { ...toLabPart("demo", "npm run demo"), usesPulumi: true };

/** The contract tests whose scripts depend on the details of coreutils. */
const UUTILS_FILES =
  "host-scripts/ data-directories contract/disable hostile-user replaceable safe-paths ssh-append ssh-files ssh-host-lock try-hosts";
const UUTILS = {
  name: "uutils",
  command: `npm run test:contract -- --uutils ${UUTILS_FILES}`,
  minutes: 30,
  runs: "alone",
};

/** The slowest come first, so that no slow check starts last. */
const STATIC_CHECKS = [
  toQuickPart("lint"),
  toQuickPart("format", "format:check"),
  toQuickPart("dead-code"),
  toQuickPart("imports"),
  TYPES,
  toQuickPart("build"),
];

/** `npm run check` leaves these out, because they need system packages. */
const SCRIPT_CHECKS = [toQuickPart("shellcheck"), toQuickPart("python")];

const CI_BASE = [SET_UP, UNIT, ...STATIC_CHECKS, ...SCRIPT_CHECKS, SEQUENCES, SAMPLED_READS, WORKLOAD];

/** A fixed list, because every end-to-end file imports all of core/, so any change may affect any of them. */
const CI_E2E = ["round-trip", "up-and-destroy", "pegasus-copy"];
/** An empty list selects every end-to-end file. */
const ALL_E2E = [];

/** Contract tests that only `--all` runs. Each takes about a minute or needs conda-forge, and its subject has other tests in every tier. */
const SLOW_CONTRACT_FILES = [
  "acl-repair",
  "backup",
  "data-tree",
  "installation",
  "live-relay",
  "live-relay-divergence",
  "live-sessions",
  "merge-files",
  "pegasus-fake-failures",
  "pegasus-meta-service",
  "ssh-penalties",
  "ssh-with-openssh",
];

/** These start first, so that all cores finish together. */
const LONGEST_PARTS = [
  "upgrade-early-formats",
  "existing-target",
  "hadoop",
  "cloud-hosts",
  "old-hosts",
  "secured-ensembles",
  "clickhouse-tls",
  "curator-recipes",
  "source-data-files",
  "replicas-down",
  "virtual-machine",
  "examples-pegasus",
  "example-clickhouse",
  "cutover-faults",
  "interrupted-up",
  "lifecycle",
  "documented-commands",
  "emergency-commands",
  "other-languages",
  "clickhouse-pause",
  "example-new-machines",
  "upgrade-during-move",
  "demo",
];

function toQuickPart(name, script = name) {
  return { name, command: `npm run ${script}`, minutes: 15, runs: "quick" };
}

function toLabPart(name, command) {
  return { name, command, minutes: 35, runs: "long", usesLab: true };
}

/** An idle part may have to wait for all the other parts, so its timeout is longer than the largest tier. */
function toIdlePart(name, command) {
  return { name, command, minutes: 180, runs: "idle" };
}

function toContractPart({ omitted }) {
  const filter =
    omitted.length > 0 ? ` -- --testPathIgnorePatterns='contract/(${omitted.join("|")}).test'` : "";
  return { name: "contract", command: `npm run test:contract${filter}`, minutes: 60, runs: "alone" };
}

/** The tests in test/unit/model/ try a sample of their cases. `scale` multiplies the size of that sample. */
function toModelPart({ scale }) {
  return toIdlePart("model", `PULUMI_ZOOKEEPER_MODEL_CASES=${scale} npm run test:model`);
}

/** @param {Part[]} otherParts parts that share the labs, and are ordered together with the files */
function toE2eParts(names, otherParts = []) {
  const isShort = ({ name }) => Number(!LONGEST_PARTS.includes(name));
  return selectE2eFiles(names)
    .map(({ name, usesPulumi }) => ({ ...toLabPart(name, `npm run test:journeys -- ${name}`), usesPulumi }))
    .concat(otherParts)
    .toSorted((first, second) => isShort(first) - isShort(second));
}
