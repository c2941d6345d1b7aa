/** Servers that switched by themselves keep writing, and restart one by one. All others wait, and restart together. */
import type { ReplicaFacts } from "../../../core/consumers/clickhouse/health";
import type { ReplicaServerFacts } from "../../../core/consumers/clickhouse/observe";
import { repointClickHouse } from "../../../core/consumers/clickhouse/plan";
import { desired, side } from "./scene";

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
  const direction = { from: side("old", "10.0.0.11"), to: side("new", "10.0.0.21") };
  const stages = repointClickHouse(
    desired({ ...WRITERS, canary: false, fence }),
    { servers },
    { ...direction, restore: false, leftServes: false, mayBeRedirected },
  );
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
