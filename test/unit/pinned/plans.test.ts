/**
 * The order of every plan, with the id, host and kind of each step. Journals on users' hosts have these strings, and the
 * order is what makes a move safe. So a snapshot changes only with a fix that says why:
 * `npm run test:unit -- pinned -u`, and read the diff.
 *
 * These are the plans that follow from the arguments alone, between two healthy ensembles.
 */
import type { Plan } from "../../../core/engine/step";
import { planFinalize } from "../../../core/migration/plan/finalize";
import { planMoveOffline, planOperationOffline } from "../../../core/migration/plan/offline";
import { ensembleInput, existing, hosts } from "../zookeeper/samples";
import { parseMigration } from "../inputs";

const writers = { pause: ["pause-writers"], resume: ["resume-writers"] };
const clickhouse = { kind: "clickhouse", name: "ck", hosts: hosts(["ck1", "ck2"], "10.0.0.31"), writers };
const pegasus = (method: string) => ({
  kind: "pegasus",
  name: "kv",
  metas: hosts(["meta1", "meta2"], "10.0.0.41"),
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
  "Pegasus by copy": [pegasus("copy")],
  "Pegasus by recovery": [pegasus("recover")],
  "ClickHouse and Pegasus": [clickhouse, pegasus("copy")],
};

const STRATEGIES = {
  live: { strategy: "live" },
  snapshot: { strategy: "snapshot" },
  "snapshot, consumersOnly": { strategy: "snapshot", fence: "consumersOnly" },
  tree: { strategy: { kind: "tree", roots: ["/clickhouse", "/pegasus"] } },
  none: { strategy: { kind: "none" } },
};

const argsWith = (change: object) => parseMigration({ source: existing, target: ensembleInput(), ...change });

describe.each(Object.entries(STRATEGIES))("%s", (strategy, options) => {
  // Only a recovery rebuilds what was not copied.
  const consumers = Object.entries(CONSUMERS).filter(
    ([name]) => strategy !== "none" || name === "Pegasus by recovery",
  );

  describe.each(consumers)("with %s", (_, declared) => {
    test.each(["target", "source"] as const)("to the %s", (to) => {
      const verify = Object.fromEntries(declared.map(({ name }) => [name, ["own-check"]]));
      const args = argsWith({ ...options, consumers: declared, verify });
      const repointings = declared.map(({ name }) =>
        format(`repoint ${name}`, planOperationOffline(args, { kind: "repoint", consumer: name, to })),
      );
      expect([format("move", planMoveOffline(args, to)), ...repointings].join("\n")).toMatchSnapshot();
    });
  });
});

test.each([false, true])("finalize, with cleanUpSource %s", (cleanUpSource) => {
  expect(format("finalize", planFinalize(argsWith({ finalized: true, cleanUpSource })))).toMatchSnapshot();
});

/** One line for each step. A dash begins a stage, so that a new stage changes no other line. */
function format(title: string, { stages }: Pick<Plan, "stages">): string {
  const lines = stages.flatMap(({ phase, steps }) =>
    steps.map(({ id, host, kind }, at) => `${at === 0 ? "-" : " "} ${phase} | ${host} | ${kind} | ${id}`),
  );
  return [`${title}:`, ...lines].join("\n");
}
