/** For every step that runs while writers wait, docs/cutover.md says what has shown before that it can succeed. */
import { readFileSync } from "node:fs";
import { blockServer } from "../../../core/consumers/clickhouse/steps/block-server";
import type { Phase } from "../../../core/engine/step";
import { offlineConsumers } from "../../../core/migration/consumers";
import { migrationSchema } from "../../../core/migration/schema";
import { planRollbackOffline, planMoveOffline } from "../../../core/migration/plan/offline";
import { repointStages } from "../../../core/migration/plan/consumer-stages";
import { sessionIds, sessionIdsOnUndo } from "../../../core/zookeeper/service/session-ids";
import { ensembleInput, existing } from "../zookeeper/samples";
import { askedRoute } from "../../../core/migration/route";

const ROWS = readFileSync("docs/cutover.md", "utf8")
  .split("\n")
  .flatMap((line) => {
    const [, kind, ...texts] = /^\| `(\w+\.\w+)` +\| (.*?) +\| (.*?) +\|$/.exec(line) ?? [];
    return kind === undefined ? [] : [{ kind, texts }];
  });

const BEHIND: readonly Phase[] = ["fence", "copy", "switch", "start", "repoint", "release"];

const connection = { host: "10.0.0.30" };
const other = { connection: { host: "10.0.0.31" } };
const clickhouse = {
  kind: "clickhouse",
  hosts: { ck1: { connection } },
  restart: "restart",
  writers: { pause: ["pause"], resume: ["resume"], addresses: ["10.0.0.40"] },
};
const pegasus = {
  kind: "pegasus",
  metas: { meta1: { connection }, meta2: other },
  configPath: "/pegasus/config.ini",
  start: "start-meta",
  stop: "stop-meta",
  shell: "run.sh shell",
  canary: true,
};
const generic = {
  kind: "generic",
  hosts: { app1: { connection } },
  files: [{ path: "/etc/app.properties", key: "zk" }],
  ...{ restart: "restart", stop: "stop", health: "health" },
};
const CASES = [
  { consumers: [generic], fence: "consumersOnly" },
  { consumers: [clickhouse] },
  { consumers: [clickhouse], fence: "consumersOnly" },
  { consumers: [clickhouse], strategy: "live", acceptForeignClients: true },
  { consumers: [{ ...pegasus, method: "copy" }], strategy: { kind: "tree", roots: ["/pegasus"] } },
  { consumers: [{ ...pegasus, method: "recover" }], strategy: { kind: "none" } },
];

function kindsBehindTheFence(): Set<string> {
  const stages = CASES.flatMap((one) => {
    const args = migrationSchema.parse({ source: existing, target: ensembleInput(), ...one });
    const consumers = offlineConsumers(args);
    const repointings = consumers.flatMap((consumer) =>
      repointStages(args, consumer, askedRoute(args, "target")),
    );
    return [
      ...planMoveOffline(args, "target").stages,
      ...repointings,
      ...planRollbackOffline(args, consumers).stages,
    ];
  });
  const behind = stages.filter(({ phase }) => BEHIND.includes(phase));
  // These are only planned for some versions, which a sketch does not know.
  const others = [sessionIds, sessionIdsOnUndo, blockServer];
  return new Set([...behind.flatMap(({ steps }) => steps), ...others].map(({ kind }) => kind));
}

test("the table has a row for each of them, and none is empty", () => {
  expect(ROWS.map(({ kind }) => kind).sort()).toEqual([...kindsBehindTheFence()].sort());
  expect(ROWS.flatMap(({ texts }) => texts).filter((text) => text === "")).toEqual([]);
});
