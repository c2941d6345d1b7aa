/**
 * What each test tier runs. Each tier includes the ones before it. A part is a command that also works alone.
 *
 * @typedef {object} Part
 * @property {string} name
 * @property {string} command for a shell, in the checkout
 * @property {number} minutes after which it is given up. This is for a part that hangs, not for a slow machine.
 * @property {string} [tier] the first tier that has it
 * @property {"quick" | "alone" | "lab" | "beside" | "set-up"} runs see schedule.mjs
 * @property {boolean} [usesPulumi]
 * @property {boolean} [prepares] later parts need what it leaves on the machine, so a resumed run never skips it
 * @property {string[]} [reads] prefixes of the paths that it tests or reads itself; see {@link classifyChanges}
 */
import { allJourneys, findJourney } from "../journeys.mjs";

/** The command of each tier, the smallest first. */
export const TIERS = {
  check: "npm run check",
  test: "npm test",
  ci: ".ci/run",
  release: ".ci/run --release",
};

/** The longest first, here and below, so that none of them is left for the end. */
const QUICK = {
  unit: "test:unit",
  lint: "lint",
  format: "format:check",
  "dead-code": "dead-code",
  imports: "imports",
  types: "types",
  build: "build",
};
const TEST_JOURNEYS = ["up-and-destroy"];
/** A fixed list. Imports cannot choose the files for a change, because each file imports all of core. */
const CI_JOURNEYS = [
  "forward-back-forward",
  "live",
  "pegasus-pulumi",
  "chaos",
  "init-forwarding",
  "refusals",
];
/** Only an order. A file that is missing here runs before these. */
const BY_LENGTH = [
  "other-languages",
  "there-and-back-snapshot-faults",
  "forwarding",
  "secured",
  "blindness",
  "there-and-back-faults",
  "wrong-arguments",
  "pegasus-faults",
  "faults",
  "discovery",
  "clickhouse-faults",
  "clickhouse-live-faults",
  "secured-traps",
  "pegasus-killed",
  "snapshot-faults",
  "pegasus-traps",
  "pegasus-somebody-else",
  "generic",
  "clickhouse-configurations",
  "advice",
  "ensemble",
  "left-source",
  "consumers",
  "live-clients",
  "init",
  "clickhouse-large",
  "kafka-and-curator",
  "pegasus-there-and-back",
  "monitoring",
  "pegasus-night",
  "forwarding-traps",
  "security",
  "terminal",
  "pegasus-old",
  "night",
  "go-over",
  "claims",
  "preview",
  "pegasus-and-clickhouse",
  "traps-forward",
  "pegasus-envs",
  "live-sources",
  "java-8",
  "clickhouse-18",
  "finalize",
  "installed-elsewhere",
  "clickhouse-tls",
  "clickhouse-mixed",
  "odd-hosts",
  "install",
];

/** In full, `chaos` and `versions` take hours. So a release tries a sample of each. */
const SAMPLES = [
  {
    name: "mutants",
    command: "npm run mutants -- --lab",
    minutes: 60,
    reads: ["test/unit/", "test/contract/", "test/chaos/"],
  },
  { name: "crash-points", command: "npm run chaos -- --lanes 1 --no-relays --points 8", minutes: 30 },
  {
    name: "unreachable-hosts",
    command: "npm run chaos -- --fault unreachable --lanes 1 --points 8",
    minutes: 30,
  },
  {
    name: "crash-points-18.16",
    command: "npm run chaos -- --scenario clickhouse-18.16 --lanes 1 --no-relays --points 4",
    minutes: 30,
  },
  {
    name: "crash-points-forwarding",
    command: "npm run chaos -- --scenario forwarding --lanes 1 --no-relays --points 8",
    minutes: 30,
  },
  {
    name: "crash-points-tls",
    command: "npm run chaos -- --scenario tls --lanes 1 --no-relays --points 4",
    minutes: 30,
  },
  { name: "versions", command: "npm run versions -- --sample", minutes: 30 },
];

/** A stranger's first command, in a clone with nothing installed. */
const IN_FRESH_CLONE =
  'clone=$(mktemp -d) && git clone --quiet . "$clone" && npm --prefix "$clone" run test:unit -- engine/ && rm -rf "$clone"';

/** @returns {Part[]} */
export function partsOf(tier) {
  const tiers = Object.keys(TIERS);
  return tiers
    .slice(0, tiers.indexOf(tier) + 1)
    .flatMap((one) => ADDED_BY[one]().map((part) => ({ ...part, tier: one })));
}

/** @returns {Part[]} the files of these projects of Jest, and their set-up */
export function partsOfProjects(projects) {
  return [SET_UP, ...journeyParts(allJourneys().filter(({ project }) => projects.includes(project)))];
}

/**
 * Whether changed files affect a part. Imports cannot tell, because every end-to-end file imports all of core. So any file
 * may affect any part, except for the few that nothing imports.
 *
 * @param {Part} part
 * @param {string[]} files relative to the checkout
 * @returns {"none" | "possible" | "certain"}
 */
export function classifyChanges({ reads = [] }, files) {
  if (files.some((file) => reads.some((prefix) => file.startsWith(prefix)))) return "certain";
  return files.every((file) => STANDALONE_FILES.some((pattern) => pattern.test(file))) ? "none" : "possible";
}

/** These affect only the parts that name them in `reads`. SECURITY.md is left out: a test runs its sudoers list. */
const STANDALONE_FILES = [
  /^test\/.*\.test\.ts(\.snap)?$/,
  /^docs\/.*\.md$/,
  /^(README|CHANGELOG|CONTRIBUTING|ARCHITECTURE)\.md$/,
  /^\.github\//,
];
const EVERY_FILE = [""];

const SET_UP = { name: "set-up", command: "nice npm run setup", minutes: 40, runs: "set-up", prepares: true };

const ADDED_BY = {
  check: () =>
    Object.entries(QUICK).map(([name, script]) => ({
      name,
      command: `npm run ${script}`,
      minutes: 15,
      runs: "quick",
      reads: EVERY_FILE,
      prepares: name === "build",
    })),
  test: () => [
    SET_UP,
    { name: "contract", command: "npm run test:contract", minutes: 15, runs: "alone", reads: EVERY_FILE },
    ...TEST_JOURNEYS.map(findJourney).map(journeyPart),
  ],
  ci: () => [
    { name: "shellcheck", command: "npm run shellcheck", minutes: 15, runs: "quick", reads: EVERY_FILE },
    ...CI_JOURNEYS.map(findJourney).map(journeyPart),
  ],
  release: () => [
    { name: "actionlint", command: "npm run actionlint", minutes: 15, runs: "beside", reads: [".github/"] },
    ...SAMPLES.map((part) => ({ ...part, runs: "lab" })),
    ...journeyParts(allJourneys().filter(({ name }) => ![...TEST_JOURNEYS, ...CI_JOURNEYS].includes(name))),
    { name: "demo", command: "npm run demo", minutes: 20, runs: "lab", usesPulumi: true },
    {
      name: "model",
      command: "npm run test:model",
      minutes: 90,
      runs: "beside",
      reads: ["test/unit/model/"],
    },
    { name: "fuzz", command: "npm run fuzz", minutes: 60, runs: "beside", reads: ["test/unit/fuzz/"] },
    { name: "fresh-clone", command: IN_FRESH_CLONE, minutes: 15, runs: "beside", reads: EVERY_FILE },
  ],
};

function journeyParts(journeys) {
  const rank = ({ name }) => BY_LENGTH.indexOf(name);
  return journeys.toSorted((one, other) => rank(one) - rank(other)).map(journeyPart);
}

function journeyPart({ name, file, usesPulumi }) {
  return {
    name,
    command: `npm run test:journeys -- ${name}`,
    minutes: 40,
    runs: "lab",
    usesPulumi,
    reads: [file],
  };
}
