/** Servers that switched by themselves keep writing, and restart one by one. All others wait, and restart together. */
import type { ReplicaFacts } from "../../../core/consumers/clickhouse/health";
import type { ReplicaServerFacts } from "../../../core/consumers/clickhouse/observe";
import { repointStages } from "../../../core/migration/plan/consumer-stages";
import { moving } from "../consumer-scene";
import { ensembleInput, existing } from "../zookeeper/samples";
import { args } from "./scene";
import { parseMigration } from "../inputs";

const MIGRATION = parseMigration({ source: existing, target: ensembleInput() });
const WRITERS = { writers: { pause: ["pause"], resume: ["resume"] } };

interface Case {
  readonly replica?: Partial<ReplicaFacts>;
  readonly mayBeRedirected?: boolean;
  readonly version?: string;
  readonly fence?: string;
}

function planned({ replica, mayBeRedirected = true, version = "18.16.1", fence }: Case): string[] {
  const replicas = [
    {
      table: "a.b",
      isReadonly: false,
      isExpired: false,
      active: 2,
      total: 2,
      path: "/a",
      name: "1",
      ...replica,
    },
  ];
  const servers = ["ck1", "ck2"].map((name): ReplicaServerFacts => ({
    name,
    version,
    replicas,
  }));
  const { consumer, route } = moving(args({ ...WRITERS, canary: false, fence }), {
    strategy: mayBeRedirected ? "live" : "snapshot",
  });
  // The first stage checks that the old ensemble is still stopped.
  const [, ...stages] = repointStages(MIGRATION, { consumer, facts: { servers } as object }, route);
  return stages.map(({ phase, steps }) => `${phase}: ${steps.map(({ id }) => id).join(", ")}`);
}

const AT_ONCE = [
  "repoint: edit ck1, edit ck2",
  "repoint: repoint ck1, repoint ck2",
  "repoint: healthy ck1, healthy ck2",
  "release: resume writers of clickhouse 1",
];

test("all are writable", () => {
  expect(planned({})).toEqual([
    "repoint: edit ck1, edit ck2",
    "release: went over ck1, went over ck2",
    "release: resume writers of clickhouse 1",
    "repoint: repoint ck1",
    "repoint: healthy ck1",
    "repoint: repoint ck2",
    "repoint: healthy ck2",
  ]);
});

test.each<[string, Case]>([
  ["one is not", { replica: { isReadonly: true } }],
  ["one has just been started, and knows of no replicas yet", { replica: { active: 0, total: 0 } }],
  ["they take up their files by themselves", { version: "20.10.3.30" }],
  ["they were stopped", { fence: "stopped" }],
  ["the new ensemble did not follow live", { mayBeRedirected: false }],
])("%s", (_, changed) => {
  expect(planned(changed)).toEqual(AT_ONCE);
});
