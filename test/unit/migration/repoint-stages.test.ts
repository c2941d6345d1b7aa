/** Tests two parts of a repointing: the check that the abandoned ensemble stays stopped, and the canary. */
import type { ActiveSide } from "../../../core/engine/operation";
import { offlineConsumers } from "../../../core/migration/state/consumers";
import { repointStages } from "../../../core/migration/plan/consumer-stages";
import { planMoveOffline } from "../../../core/migration/plan/offline";
import { ensembleInput, existing, hosts } from "../zookeeper/samples";
import { askedRoute } from "../../../core/migration/state/route";
import { parseMigration } from "../inputs";

const CLICKHOUSE = { kind: "clickhouse", hosts: hosts(["ck1"], "10.0.0.31") };

function guardOf(to: ActiveSide, options: object = {}) {
  const args = parseMigration({
    source: existing,
    target: ensembleInput(),
    consumers: [CLICKHOUSE],
    ...options,
  });
  const first = repointStages(args, offlineConsumers(args)[0]!, askedRoute(args, to))[0]?.steps[0];
  return first?.kind === "zk.checkFenced" ? first : undefined;
}

test("in both directions, the abandoned ensemble must stay stopped until its consumers have moved", () => {
  expect(guardOf("target")).toMatchObject({ host: "zk-old1", holdsUntil: "edit ck1" });
  expect(guardOf("source")).toMatchObject({
    host: "zk-new1",
    holdsUntil: "edit ck1",
    params: { side: "target" },
  });
});

test("in a rolling restart, the abandoned ensemble must stay stopped until the last host is restarted", () => {
  const app = {
    kind: "generic",
    hosts: hosts(["app1", "app2"], "10.0.0.61"),
    files: [{ path: "/etc/app.properties", key: "zk" }],
    ...{ restart: "restart", stop: "stop", health: "health" },
  };
  expect(guardOf("target", { consumers: { app } })).toMatchObject({ holdsUntil: "restart app app2" });
});

test("a shared ensemble keeps serving: the source with fence consumersOnly, and both sides of a tree move", () => {
  expect(guardOf("target", { fence: "consumersOnly" })).toBeUndefined();
  expect(guardOf("source", { fence: "consumersOnly" })).toBeDefined();
  const strategy = { kind: "tree", roots: ["/pegasus"] };
  expect(guardOf("target", { strategy })).toBeUndefined();
  expect(guardOf("source", { strategy })).toBeUndefined();
});

const PEGASUS = {
  kind: "pegasus",
  method: "copy",
  metas: hosts(["meta1"], "10.0.0.41"),
  configPath: "/pegasus/config.ini",
  ...{ start: "start-meta", stop: "stop-meta", shell: "run.sh shell" },
};

test.each([
  ["clickhouse", CLICKHOUSE],
  ["pegasus", PEGASUS],
])(
  "%s: the canary lives before the fence and after the repointing, and nowhere with canary: false",
  (kind, input) => {
    const canariesWith = (canary: boolean) => {
      const args = parseMigration({
        source: existing,
        target: ensembleInput(),
        consumers: { [kind]: { ...input, canary } },
      });
      const stages = [...planMoveOffline(args, "target").stages];
      for (const one of offlineConsumers(args))
        stages.push(...repointStages(args, one, askedRoute(args, "target")));
      return stages.flatMap(({ phase, steps }) =>
        steps.filter(({ description }) => /canary/.test(description)).map(({ id }) => `${phase}: ${id}`),
      );
    };
    expect(canariesWith(true)).toEqual([`prepare: canary ${kind} before`, `repoint: canary ${kind}`]);
    expect(canariesWith(false)).toEqual([]);
  },
);
