/**
 * The order of every plan, with the id, host and kind of each step. Journals on users' hosts have these strings, and the
 * order is what makes a move safe. So a snapshot changes only with a fix that says why:
 * `npm run test:unit -- pinned -u`, and read the diff.
 *
 * These are the plans that follow from the arguments alone, between two healthy ensembles.
 */
import type { Plan } from "../../../core/engine/step";
import { planMoveOffline, planOperationOffline } from "../../../core/migration/plan/offline";
import { buildEnsembleInput, EXISTING_ENSEMBLE, buildHostArgs } from "../zookeeper/samples";
import { parseMigration } from "../inputs";
import { planFinalize } from "../../../core/migration/plan/finalize";

const writers = { pause: ["pause-writers"], resume: ["resume-writers"] };
const clickhouse = {
  kind: "clickhouse",
  name: "ck",
  hosts: buildHostArgs(["ck1", "ck2"], "10.0.0.31"),
  writers,
};
const buildPegasusConsumer = (method: string) => ({
  kind: "pegasus",
  name: "kv",
  metas: buildHostArgs(["meta1", "meta2"], "10.0.0.41"),
  configPath: "/etc/pegasus/config.ini",
  start: "start-meta",
  stop: "stop-meta",
  shell: "pegasus-shell",
  method,
  writers,
});

const CONSUMERS = {
  "no consumer": [],
  ClickHouse: [clickhouse],
  "Pegasus by copy": [buildPegasusConsumer("copy")],
  "Pegasus by recovery": [buildPegasusConsumer("recover")],
  "ClickHouse and Pegasus": [clickhouse, buildPegasusConsumer("copy")],
};

const STRATEGIES = {
  "the defaults": {},
  live: { strategy: "live", forwardClientPort: false },
  snapshot: { strategy: "snapshot" },
  tree: { strategy: { kind: "tree", roots: ["/clickhouse", "/pegasus"] } },
  none: { strategy: { kind: "none" } },
};

const buildMigrationArgs = (change: object) =>
  parseMigration({ source: EXISTING_ENSEMBLE, target: buildEnsembleInput(), ...change });

describe.each(Object.entries(STRATEGIES))("%s", (strategy, options) => {
  // The strategy `none` copies nothing, so it only suits Pegasus by recovery, which rebuilds its own metadata. ClickHouse
  // is refused unless the whole ensemble moves.
  const consumers = Object.entries(CONSUMERS)
    .filter(([name]) => strategy !== "none" || name === "Pegasus by recovery")
    .filter(([name]) => strategy !== "tree" || !name.includes("ClickHouse"));

  describe.each(consumers)("with %s", (_, declared) => {
    test.each(["target", "source"] as const)("to the %s", (to) => {
      const verify = Object.fromEntries(declared.map(({ name }) => [name, ["own-check"]]));
      const args = buildMigrationArgs({ ...options, consumers: declared, verify });
      const repointings = declared.map(({ name }) =>
        formatPlanOutline(
          `repoint ${name}`,
          planOperationOffline(args, { kind: "repoint", consumer: name, to }),
        ),
      );
      expect(
        [formatPlanOutline("move", planMoveOffline(args, to)), ...repointings].join("\n"),
      ).toMatchSnapshot();
    });
  });
});

test.each([false, true])("finalize, with cleanUpSource %s", (cleanUpSource) => {
  expect(
    formatPlanOutline(
      "finalize",
      planFinalize(
        buildMigrationArgs({ finalized: true, cleanUpSource }),
        {
          to: "target",
          strategy: "live",
          forwards: false,
        },
        { baseline: {} },
      ),
    ),
  ).toMatchSnapshot();
});

test("finalize, with the defaults", () => {
  expect(
    formatPlanOutline(
      "finalize",
      planFinalize(
        buildMigrationArgs({ finalized: true }),
        {
          to: "target",
          strategy: "live",
          forwards: true,
        },
        { baseline: {} },
      ),
    ),
  ).toMatchSnapshot();
});

/** One line for each step. A dash begins a stage, so that a new stage changes no other line. */
function formatPlanOutline(title: string, { stages }: Pick<Plan, "stages">): string {
  const lines = stages.flatMap(({ phase, steps }) =>
    steps.map(
      ({ id, host, kind }, index) => `${index === 0 ? "-" : " "} ${phase} | ${host} | ${kind} | ${id}`,
    ),
  );
  return [`${title}:`, ...lines].join("\n");
}
