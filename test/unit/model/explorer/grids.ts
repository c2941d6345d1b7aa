/**
 * Kills each operation in every distinct state of the hosts, and continues with every combination of a fault and a next
 * command. Unlike random sequences, a grid cannot miss the one moment at which an ordinary fault does harm.
 */
import { hasFinalizedMark, isDisabled, type Cluster } from "../cluster";
import { readConfiguredServers } from "../replicas";
import { hasFault } from "./events";
import { parseCommand, parseSequence } from "./sequence";
import { createSimulator, type Simulation } from "./simulation";

interface Grid {
  /** The sequence that precedes the killed command. */
  readonly opening: string;
  readonly command: string;
  /** What interrupts the command. @default a kill */
  readonly events?: readonly string[];
  /** Whose distinct states the command is interrupted in. @default "servers" */
  readonly watches?: "servers" | "replicas" | "znodes";
  /** The alternatives of each later stage, each a list of commands. The last stage runs once for each distinct outcome of the others. */
  readonly stages: readonly (readonly string[])[];
}

const INSTALLED = "default; up";
const MIGRATED = "default; up active=target";
const FINALIZED = `${MIGRATED}; up finalized=true`;

const EXISTING = "existing=true; up";

const CONSUMER_PAUSED = "consumer=true forwarding=false; up; up active=target @ end#1 @ kill";

const RESUME_OR_REVERT = ["up", "up revert=1"];

/**
 * The reboot starts whatever was left enabled. It is a third fault, after which no way out is promised, so the other
 * alternative looks for that.
 */
const listEndings = (faulty: string, rebooted: string, goal: string) => [
  `repair ${faulty}; reboot ${rebooted}`,
  `repair ${faulty}; recover ${goal}`,
];

const listStagesAfterMove = (from: string, to: string, next = RESUME_OR_REVERT) => [
  [...["power-off", "isolate", "wipe"].map((fault) => `${fault} zk-${to}2`), `isolate zk-${from}3`],
  next,
  listEndings(`zk-${to}2 zk-${from}3`, `zk-${to}1`, "finalize"),
];

const listStagesAfterChange = (next: readonly string[], goal: string) => [
  ["", "isolate zk-new2"],
  next,
  listEndings("zk-new2", "zk-new1", goal),
];

const listStagesAfterStandby = (replica: string, to: string) => [
  ["", `reboot zk-${replica}2`, `reboot zk-${replica}1 zk-${replica}2 zk-${replica}3`, `wipe zk-${replica}2`],
  [`up active=${to}`, `standby; up active=${to}`, "discard-standby"],
  ["recover finalize"],
];

const STAGES_AFTER_REPLACEMENT = [
  ["", "power-off zk-new6", "power-off zk-new1"],
  [...RESUME_OR_REVERT, "up readdress=zk-new6:zk-new5"],
  ["recover finalize", "repair zk-new1 zk-new6; up add=zk-new6; recover finalize"],
];

const toGrid = (opening: string, command: string, stages: Grid["stages"]): Grid => ({
  opening,
  command,
  stages,
});

const toReplacementGrid = (opening: string) =>
  toGrid(opening, "up readdress=zk-new2:zk-new6", STAGES_AFTER_REPLACEMENT);

const NEW_HOSTS = "zk-new1 zk-new2 zk-new3";

const TARGET_LOST = `consumer=true forwarding=false; up active=target; power-off ${NEW_HOSTS}`;

/** The run itself outlasts the shorter outages, and leaves the longer ones to its detached process. */
const toOutageGrid = (opening: string, command: string): Grid => ({
  ...toGrid(opening, command, [["recover-in-background; recover finalize"]]),
  events: ["drop-ssh 33 zk-old1 zk-old2", `drop-ssh 33 ${NEW_HOSTS}`, "drop-ssh 900 zk-new1 zk-new2"],
});

/** One replica is down beforehand, and one of the other shard dies during the command, or after it was killed. */
const toFleetGrid = (opening: string, command: string): Grid => ({
  ...toGrid(`${opening}; power-off replica2`, command, [
    ["power-off replica4; up", "repair replica2; up"],
    ["recover finalize", "destroy; repair replica2 replica4; destroy"],
  ]),
  events: ["kill", "power-off replica4"],
  watches: "replicas",
});

/** A replica freezes or loses its disk during the command. It is repaired before or after a move in either direction. */
const toSickFleetGrid = (opening: string, command: string): Grid => ({
  ...toGrid(opening, command, [
    ["up; repair replica4; up", "repair replica4; up revert=1", "up revert=1"],
    ["recover finalize"],
  ]),
  events: ["freeze replica4", "read-only replica4"],
  watches: "replicas",
});

const toSharedGrid = (policy: string, opening: string, command: string, next: readonly string[]): Grid => ({
  ...toGrid(`existing=true shared=${policy}; ${opening}`, command, [
    ["", "elect zk-new1", "power-off zk-new2"],
    next,
    ["repair zk-new2; recover roll-back; destroy", "repair zk-new2; recover finalize"],
  ]),
  watches: "znodes",
});

export const GRIDS: Readonly<Record<string, Grid>> = {
  install: toGrid("default", "up", listStagesAfterChange(["up", "destroy"], "finalize")),
  standby: toGrid(INSTALLED, "standby", listStagesAfterChange(["discard-standby"], "finalize")),
  // An hour passes between two commands, so the second standby restarts the replicas' leader for a new term.
  "renew-standby": toGrid("ttl=true; up; standby", "standby", listStagesAfterStandby("new", "target")),
  "renew-rollback-standby": toGrid(
    "ttl=true; up active=target; standby",
    "standby",
    listStagesAfterStandby("old", "source"),
  ),
  "continue-standby": toGrid(INSTALLED, "standby", [
    ["", "reboot zk-new2", "wipe zk-new1 zk-new2"],
    ["up active=target"],
  ]),
  discard: toGrid(`${INSTALLED}; standby`, "discard-standby", listStagesAfterChange(["up"], "finalize")),
  migrate: toGrid(INSTALLED, "up active=target", listStagesAfterMove("old", "new")),
  "migrate-without-firewall": toGrid("firewall=false; up", "up active=target", [
    ["", "isolate zk-new2"],
    ["up revert=1"],
    listEndings("zk-new2", "zk-new1", "finalize"),
  ]),
  "roll-back": toGrid(MIGRATED, "up active=source", listStagesAfterMove("new", "old")),
  "roll-back-after-dns-change": toGrid(
    "names=true; up active=target; move-names; pin-names zk-old1 zk-old2 zk-old3",
    "up active=source",
    [
      ["", "isolate zk-old2"],
      RESUME_OR_REVERT,
      ["repair zk-old2; recover finalize", "repair zk-old2; recover roll-back"],
    ],
  ),
  "dns-change-during-migration": {
    ...toGrid("consumer=true names=true; up", "up active=target", [["recover finalize"]]),
    events: ["move-names"],
  },
  "dns-change-during-rollback": toGrid("names=true; up active=target", "up active=source", [
    ["move-names"],
    RESUME_OR_REVERT,
    ["recover finalize", "recover roll-back"],
  ]),
  "addresses-move-during-rollback": toGrid("addresses=movable; up active=target", "up active=source", [
    ["move-addresses"],
    RESUME_OR_REVERT,
    ["recover finalize", "recover roll-back"],
  ]),
  "finalize-after-addresses-moved": toGrid(
    "addresses=movable; up active=target; move-addresses",
    "up finalized=true cleanUpSource=true",
    [["", "power-off zk-old2"], RESUME_OR_REVERT, ["recover finalize", "recover roll-back"]],
  ),
  recover: toGrid(
    `${INSTALLED}; up active=target @ intent commit#1 @ kill`,
    "recover-writes",
    listStagesAfterChange(["up revert=1"], "finalize"),
  ),
  destroy: toGrid(INSTALLED, "destroy", listStagesAfterChange(["destroy", "up"], "finalize")),
  "destroy-forwarding": toGrid(
    `${MIGRATED}; up active=source`,
    "destroy",
    listStagesAfterChange(["destroy", "up"], "finalize"),
  ),
  finalize: toGrid(
    MIGRATED,
    "up finalized=true cleanUpSource=true",
    listStagesAfterChange(RESUME_OR_REVERT, "roll-back"),
  ),
  settings: toGrid(MIGRATED, "up heap=512m", listStagesAfterChange(RESUME_OR_REVERT, "roll-back")),
  upgrade: toGrid(FINALIZED, "up version=3.9.4", listStagesAfterChange(RESUME_OR_REVERT, "finalize")),
  logins: toGrid(
    `${FINALIZED}; up logins=true`,
    "up version=3.9.6",
    listStagesAfterChange(RESUME_OR_REVERT, "finalize"),
  ),
  restore: toGrid(FINALIZED, "up restoreFrom=1", listStagesAfterChange(RESUME_OR_REVERT, "finalize")),
  add: toGrid(FINALIZED, "up add=zk-new6", listStagesAfterChange(RESUME_OR_REVERT, "finalize")),
  remove: toGrid(
    FINALIZED.replace("default", "target=5"),
    "up remove=zk-new5",
    listStagesAfterChange(RESUME_OR_REVERT, "finalize"),
  ),
  "migrate-beside-rival": toGrid(`${INSTALLED}; second rival active=source`, "up active=target", [
    ["second rival; up"],
    ["recover roll-back"],
  ]),
  "migrate-given-up": toGrid(`${INSTALLED}; second rival active=source`, "up active=target", [
    [`isolate ${NEW_HOSTS}; second rival --give-up; repair ${NEW_HOSTS}`],
    ["recover-writes; second --recover", "recover-in-background"],
  ]),
  "migrate-without-ssh": toOutageGrid(INSTALLED, "up active=target"),
  "roll-back-without-ssh": toOutageGrid(
    "consumer=true forwarding=false; up active=target",
    "up active=source",
  ),
  "roll-back-while-paused": toGrid(CONSUMER_PAUSED, "up active=source", [
    ["recover-in-background; recover roll-back"],
  ]),
  "roll-back-without-target": toGrid(TARGET_LOST, "up active=source acceptLoss=shown", [
    ["", "repair zk-new1", `repair ${NEW_HOSTS}`, "reboot zk-old1 zk-old2", "wipe zk-old1 zk-old2"],
    ["recover-in-background", "recover-writes"],
    ["recover roll-back"],
  ]),
  "target-returns-during-rollback": {
    ...toGrid(TARGET_LOST, "up active=source acceptLoss=shown", [
      ["recover-in-background; recover roll-back"],
    ]),
    events: ["repair zk-new1", `repair ${NEW_HOSTS}`],
  },
  "roll-back-without-quorum": toGrid(
    "consumer=true forwarding=false; up active=target; power-off zk-new1 zk-new2",
    "up active=source acceptLoss=shown",
    [["", "repair zk-new1"], ["recover-in-background; recover roll-back"]],
  ),
  "finalize-beside-second": toGrid(`${MIGRATED}; second onward`, "up finalized=true", [
    ["second onward; destroy", "second onward; up revert=1 active=source"],
    ["recover finalize"],
  ]),
  "migrate-onward": toGrid(`${FINALIZED}; second onward active=source`, "second onward", [
    ["up heap=512m --refresh"],
    ["recover finalize"],
  ]),
  "take-over": toGrid(`${INSTALLED}; lose-state`, "up heap=512m", [
    ["second twin; up"],
    ["recover finalize"],
  ]),
  "existing-migrate": toGrid(EXISTING, "up active=target", listStagesAfterMove("old", "new")),
  "existing-discard": toGrid(
    `${EXISTING}; standby`,
    "discard-standby",
    listStagesAfterChange(["up", "up active=target"], "finalize"),
  ),
  "existing-destroy": toGrid(
    `${EXISTING}; up active=target; up active=source`,
    "destroy",
    listStagesAfterChange(["destroy", "up", "up active=target"], "finalize"),
  ),
  "job-destroy": toGrid(
    `${EXISTING}; up active=target acceptForeignClients=true; start-job steady`,
    "destroy",
    [
      [
        "destroy",
        "up active=source; up forwarding=false; destroy",
        "reboot zk-new1 zk-new2 zk-new3; destroy",
      ],
      ["stop-job; destroy"],
    ],
  ),
  "job-destroy-after-snapshot": toGrid(
    "existing=true strategy=snapshot; up active=target; start-job steady",
    "destroy",
    [["destroy", "isolate zk-new2; destroy; repair zk-new2; destroy"], ["stop-job; destroy"]],
  ),
  "job-ends-forwarding": toGrid(
    `${EXISTING}; up active=target acceptForeignClients=true; up active=source; start-job rare`,
    "up forwarding=false",
    [["destroy", "up; destroy"], ["recover finalize"]],
  ),
  "job-discard": toGrid(`${EXISTING}; standby; start-job steady`, "discard-standby", [
    ["discard-standby", "up", "destroy"],
    ["stop-job; destroy", "recover finalize"],
  ]),
  "existing-finalize": toGrid(
    `${EXISTING}; up active=target`,
    "up finalized=true cleanUpSource=true",
    listStagesAfterChange(RESUME_OR_REVERT, "roll-back"),
  ),
  "shared-migrate": toSharedGrid("lent", "up", "up active=target", [...RESUME_OR_REVERT, "destroy"]),
  "shared-migrate-to-new-root": toSharedGrid("open", "up", "up active=target", [
    ...RESUME_OR_REVERT,
    "destroy",
  ]),
  "shared-roll-back": toSharedGrid("lent", "up active=target", "up active=source", RESUME_OR_REVERT),
  "shared-destroy": toSharedGrid("open", "up active=target", "destroy", ["destroy", "up"]),
  "shared-job-destroy": {
    ...toGrid("existing=true shared=lent; up active=target; up active=source; start-job steady", "destroy", [
      ["destroy"],
      ["stop-job; destroy"],
    ]),
    watches: "znodes",
  },
  "clickhouse-replicas-down": toFleetGrid("replicas=clickhouse; up", "up active=target"),
  "kafka-brokers-down": toFleetGrid("replicas=kafka forwarding=false; up active=target", "up active=source"),
  "sick-replica": toSickFleetGrid("replicas=clickhouse; up", "up active=target"),
  "sick-replica-rollback": toSickFleetGrid("replicas=clickhouse; up active=target", "up active=source"),
  "sick-replica-snapshot": toSickFleetGrid("replicas=clickhouse strategy=snapshot; up", "up active=target"),
  "sick-broker-rollback": toSickFleetGrid("replicas=kafka; up active=target", "up active=source"),
  "replace-running": toReplacementGrid(FINALIZED),
  "replace-broken": toReplacementGrid(`${FINALIZED}; break zk-new2`),
  "replace-dead": toReplacementGrid(`${FINALIZED}; power-off zk-new2`),
};

/** Yields the simulation of each cell. */
export async function* runGrid({
  opening,
  command,
  events = ["kill"],
  watches = "servers",
  stages,
}: Grid): AsyncGenerator<Simulation> {
  const start = await createSimulator()(parseSequence(opening));
  const probe = start.copy();
  const points = new Map<string, string>();
  await probe.run(parseCommand(command), (point) => {
    const describe = { servers: describeHosts, replicas: describeReplicas, znodes: describeZnodes }[watches];
    // Nothing on the hosts tells the steps of a partial move apart.
    const step = watches === "znodes" ? point.replace(/^\w+ |#.*/g, "") : "";
    const hosts = step + describe(probe.driver.cluster);
    if (!points.has(hosts)) points.set(hosts, point);
    return undefined;
  });
  if (points.size === 0) throw new Error(`"${command}" has no crash point after "${opening}"`);
  const kills = [...points.values()].flatMap((point) =>
    events.map((event) => `${command} @ ${point} @ ${event}`),
  );
  const continued = new Set<string>();
  for await (const simulation of runStages(start, [kills, ...stages.slice(0, -1)])) {
    // Most cells have converged by now, and the last stage costs the most.
    const { driver, state, configuration, visits } = simulation;
    const { previous: _previous, takeOverFrom: _token, ...current } = configuration;
    const outcome = JSON.stringify([
      describeHosts(driver.cluster),
      describeReplicas(driver.cluster),
      describeZnodes(driver.cluster),
      state,
      current,
      visits.at(-1)?.end,
    ]);
    yield* runStages(simulation, continued.has(outcome) ? [] : stages.slice(-1));
    continued.add(outcome);
  }
}

async function* runStages(
  from: Simulation,
  [alternatives, ...later]: Grid["stages"],
): AsyncGenerator<Simulation> {
  if (!alternatives) yield from;
  for (const alternative of alternatives ?? []) {
    const next = from.copy();
    for (const text of alternative.split("; ").filter(Boolean)) await next.run(parseCommand(text));
    yield* runStages(next, later);
  }
}

/** The application keeps the number of its znodes constant. */
function describeZnodes({ trees = {} }: Cluster): string {
  return Object.values(trees)
    .map(({ znodes }) => znodes.size)
    .join();
}

function describeReplicas({ replicas }: Cluster): string {
  return JSON.stringify(
    replicas.map((replica) => [
      hasFault(replica),
      replica.areWritersPaused,
      readConfiguredServers(replica),
      replica.process?.servers,
    ]),
  );
}

/** Describes the state of the hosts, apart from the journal. */
function describeHosts({ servers }: Cluster): string {
  return JSON.stringify(
    servers.map((server) => {
      const { process, launch, portRule, fence, forwarding, disk } = server;
      const members = disk.listByAge(/zoo\.cfg$/).map((path) => String(disk.read(path)).match(/^server.*/gm));
      const copies = disk.listByAge(/version-2.*\/snapshot/).length;
      return [
        hasFault(server),
        process && launch?.voterIds,
        portRule,
        fence?.state,
        forwarding?.hasRule,
        isDisabled(server),
        hasFinalizedMark(server),
        members,
        process ? 0 : copies,
      ];
    }),
  );
}
