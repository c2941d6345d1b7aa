/**
 * Classifies every migration argument as a claim (a statement about the hosts, which can be wrong) or a choice (a
 * preference of the user), and lists wrong values for each claim. `unit/arguments/claims.test.ts` fails if an argument
 * of the schema is in neither list.
 */
import type { Arguments, Ensemble } from "../../lab/arguments";
import { ZK_DATA_DIR, ZK_DATA_LOG_DIR } from "../../lab/layout";

/** Derives a wrong value from the correct one. Returning undefined omits the argument. */
export type Mistake = (right: unknown, all: Arguments) => unknown;

export interface Claim {
  readonly mistakes: Readonly<Record<string, Mistake>>;
  /** Text that the refusal may contain instead of the argument's name. */
  readonly alias?: RegExp;
  /** Changes the other arguments so that this one is used. */
  readonly given?: (all: Arguments) => void;
}

type Hosts = Ensemble["hosts"];

const values = (others: Readonly<Record<string, unknown>>, alias?: RegExp): Claim => ({
  mistakes: Object.fromEntries(Object.entries(others).map(([name, value]) => [name, () => value])),
  alias,
});

/** @param alias matches the name of the missing or extra host in the refusal */
function hosts(alias: RegExp, { swapped = true, missing = true } = {}): Claim {
  const mistakes: Record<string, Mistake> = {
    "one too many": (right, all) => {
      const isOld = "zk-old1" in (right as Hosts);
      const [name, others] = isOld
        ? ["ck2", all.consumers["clickhouse"]?.["hosts"]]
        : ["zk-old3", all.source.hosts];
      return { ...(right as Hosts), [name]: (others as Hosts)[name] };
    },
  };
  if (missing)
    mistakes["one missing"] = (right) => Object.fromEntries(Object.entries(right as Hosts).slice(0, -1));
  if (swapped)
    mistakes["two addresses swapped"] = (right) => {
      const [[a, first], [b, second]] = Object.entries(right as Hosts) as [
        [string, Hosts[string]],
        [string, Hosts[string]],
      ];
      const at = (host: Hosts[string], other: Hosts[string]) => ({
        ...host,
        address: other.connection["host"],
      });
      return { ...(right as Hosts), [a]: at(first, second), [b]: at(second, first) };
    };
  return { mistakes, alias };
}

const NO_PROGRAM = { "a program that is not there": "/usr/local/bin/nothing" };

function command(otherVerb: string, more: Readonly<Record<string, string>> = {}): Claim {
  const { mistakes } = values({ ...NO_PROGRAM, ...more });
  return { mistakes: { ...mistakes, "another verb": (right) => String(right).replace(/\w+$/, otherVerb) } };
}

const commands = values(
  {
    "a program that is not there": [{ run: "nothing", on: "ck1" }],
    "a host that is not there": [{ run: "true", on: "ck9" }],
  },
  /ck9/,
);
const WITHOUT_TLS = values({ "while there is no TLS port": true });
const taken = values({ "that of sshd": 22 });
const OTHER_CONFIG = "/opt/zookeeper-3.4.14/bin/zkServer.sh VERB /etc/other-zoo.cfg";

function overHttps(all: Arguments): void {
  Object.assign(all.consumers["clickhouse"] ?? {}, { query: { https: true, port: 8123 } });
}

function onlyPegasus(all: Arguments): void {
  all.consumers = { pegasus: all.consumers["pegasus"] ?? {} };
  Object.assign(all, { strategy: { kind: "tree", roots: ["/pegasus/lab"] } });
}

function withShellOn(all: Arguments): void {
  const pegasus = all.consumers["pegasus"] ?? {};
  pegasus["shell"] = { run: pegasus["shell"], on: "pg-meta1" };
}

export const CLAIMS: Readonly<Record<string, Claim>> = {
  "source.hosts": hosts(/source\.hosts|ck2/),
  "source.clientPort": values(
    { "one that is closed": 2182, "the election port": 3888, "that of sshd": 22 },
    /2182|3888|port 22/,
  ),
  "source.dataDir": values({
    "that of the logs": ZK_DATA_LOG_DIR,
    "its parent": "/opt/zookeeper",
    "none that exists": "/nowhere",
  }),
  "source.dataLogDir": values({ "that of the snapshots": ZK_DATA_DIR, "none that exists": "/nowhere" }),
  "source.start": command("stop", { "that of another server": OTHER_CONFIG.replace("VERB", "start") }),
  "source.stop": command("status", { "that of another server": OTHER_CONFIG.replace("VERB", "stop") }),

  "target.hosts": hosts(/zk-old3|zk-new[12]/, { missing: false }),
  "target.version": values({ "not that of the file": "3.8.4" }, /3\.8\.4/),
  "target.distribution.path": values({
    "another file": "/etc/passwd",
    "none that exists": "/nowhere.tar.gz",
  }),
  "target.distribution.sha512": values({ "another one": "ab".repeat(64) }, /SHA-512/),
  "target.distribution.url": {
    ...values({ "one at which nothing answers": "http://127.0.0.1:1/zookeeper.tar.gz" }, /127\.0\.0\.1:1\//),
    given: (all) => delete (all.target["distribution"] as { path?: string }).path,
  },
  "target.clientPort": taken,
  "target.peerPort": taken,
  "target.electionPort": taken,
  "target.metrics.port": { ...taken, given: (all) => (all.target["metrics"] = {}) },
  "target.dataDir": values({ "a folder of somebody else": "/home/sre" }),
  "target.dataLogDir": values({ "a folder of somebody else": "/home/sre" }),
  "target.logDir": values({ "a folder of the system": "/var/log" }),
  "target.jvm.maxHeap": values({ "more than the host has": "9999g", "less than the tree": "1k" }),
  "target.jvm.flags": values({ "one that Java does not know": ["-XX:+Nonsense"] }),
  "target.files": values({
    "a local file that does not exist": { one: { path: "/etc/zookeeper/one", localPath: "/nowhere" } },
    "the path of a file of the host": { one: { path: "/etc/hostname", text: "" } },
    "a host that is not there": { one: { path: "/etc/zookeeper/one", text: "", hosts: ["zk-new9"] } },
  }),
  "target.service": values({ "one that the hosts lack": "systemd" }),
  "target.inheritFrom.hosts": {
    mistakes: { "hosts without a server": (_, all) => all.target.hosts },
    alias: /skipACL/,
  },
  "target.inheritFrom.clientPort": {
    ...values({ "one that is closed": 2182 }, /skipACL/),
    given: (all) => (all.target["inheritFrom"] = { hosts: all.source.hosts }),
  },

  "strategy.tree.roots": {
    ...values({ "another znode": ["/clickhouse"], "none that exists": ["/nowhere"] }, /roots|\/nowhere/),
    given: onlyPegasus,
  },

  "consumers.clickhouse.hosts": hosts(/ck2|zk-old3/, { swapped: false }),
  "consumers.clickhouse.secure": WITHOUT_TLS,
  "consumers.clickhouse.configPath": values({
    "another file of it": "/etc/clickhouse-server/users.xml",
    "none that exists": "/nowhere.xml",
  }),
  "consumers.clickhouse.element": values({ "another one": "auxiliary_zookeepers/cold" }),
  "consumers.clickhouse.restart": command("stop"),
  "consumers.clickhouse.stop": command("restart"),
  "consumers.clickhouse.query.port": values(
    { "the native one": 9000, "one that is closed": 8124 },
    /9000|8124/,
  ),
  "consumers.clickhouse.query.https": values({ "while it is off": true }, /8443/),
  "consumers.clickhouse.query.caFile": {
    ...values({ "none that exists": "/nowhere.pem" }),
    given: overHttps,
  },
  "consumers.clickhouse.query.serverName": {
    ...values({ "of a server without TLS": "ck.example.com" }, /TLS|https/i),
    given: overHttps,
  },
  "consumers.clickhouse.query.user": values({ "another one": "nobody" }),
  "consumers.clickhouse.query.password": values({ "another one": "hunter2" }),
  "consumers.clickhouse.query.database": values({ "none that exists": "nowhere" }),
  "consumers.clickhouse.query.cluster": values({ "none that exists": "nowhere" }),
  "consumers.clickhouse.writers.pause": commands,
  "consumers.clickhouse.writers.resume": commands,
  "consumers.clickhouse.writers.addresses": {
    mistakes: { "that of the consumer": (_, all) => [hostOf(all, "ck1")] },
  },

  "consumers.pegasus.metas": hosts(/pg-meta2|zk-old3/, { swapped: false }),
  "consumers.pegasus.configPath": values(
    { "that of the shell": "/pegasus/config.ini", "none that exists": "/nowhere.ini" },
    /\/pegasus\/config\.ini|nowhere/,
  ),
  "consumers.pegasus.start": command("stop"),
  "consumers.pegasus.stop": command("start"),
  "consumers.pegasus.shell": values({
    ...NO_PROGRAM,
    "that of a replica server": "/pegasus/run.sh shell --cluster pg-rep1:34801",
  }),
  "consumers.pegasus.shell.run": { ...values(NO_PROGRAM, /shell/), given: withShellOn },
  "consumers.pegasus.shell.on": {
    ...values({ "a host without it": "ck1", "a host that is not there": "ck9" }, /shell|ck9/),
    given: withShellOn,
  },
  "consumers.pegasus.clusterRoot": values({ "its parent": "/pegasus", "another znode": "/clickhouse" }),
  "consumers.pegasus.writers.pause": commands,
  "consumers.pegasus.writers.resume": commands,

  "consumers.generic.hosts": hosts(/zk-old3|\.52: found 1 connection/, { swapped: false }),
  "consumers.generic.secure": WITHOUT_TLS,
  "consumers.generic.files.path": values(
    { "another file": "/etc/hostname", "none that exists": "/nowhere" },
    /hostname|nowhere/,
  ),
  "consumers.generic.files.key": values(
    { "another one": "retries", "none that exists": "nothing" },
    /retries|nothing/,
  ),
  "consumers.generic.files.format": values({ "another one": "xml" }, /member\.properties/),
  "consumers.generic.restart": command("stop"),
  "consumers.generic.reload": values({ ...NO_PROGRAM, "another verb": "member stop" }),
  "consumers.generic.stop": command("restart"),
  "consumers.generic.health": values(NO_PROGRAM),
  "consumers.generic.runAs": values({ "another user": "nobody", "none that exists": "nothing" }),
  "consumers.generic.writers.pause": commands,
  "consumers.generic.writers.resume": commands,
  "consumers.generic.writers.addresses": {
    mistakes: { "that of another consumer": (_, all) => [hostOf(all, "ck1")] },
  },

  // The Kafka claims are tested in `forwarding.long.test.ts`, which has real brokers.
  "consumers.kafka.hosts": {
    mistakes: {
      "one too many": (right, all) => ({ ...(right as Hosts), "zk-old3": all.source.hosts["zk-old3"] }),
    },
    alias: /zk-old3/,
  },
  "consumers.kafka.secure": WITHOUT_TLS,
  "consumers.kafka.configPath": values(
    { "another file": "/etc/hostname", "none that exists": "/nowhere" },
    /hostname|nowhere/,
  ),
  "consumers.kafka.restart": values({ ...NO_PROGRAM, "another verb": "systemctl stop kafka" }),
  "consumers.kafka.stop": values({ ...NO_PROGRAM, "another verb": "systemctl restart kafka" }),
  "consumers.kafka.runAs": values({ "another user": "root", "none that exists": "nothing" }),
  "consumers.kafka.writers.pause": commands,
  "consumers.kafka.writers.resume": commands,
  "consumers.kafka.writers.addresses": {
    mistakes: {
      "that of a broker": (_, all) => [
        (all.consumers["kafka"]?.["hosts"] as Hosts)["app1"]?.connection["host"],
      ],
    },
  },

  verify: values({
    "for no consumer": { nobody: ["true"] },
    "a program that is not there": { clickhouse: ["nothing"] },
  }),
};

function hostOf(all: Arguments, name: string): unknown {
  return (all.consumers["clickhouse"]?.["hosts"] as Hosts | undefined)?.[name]?.connection["host"];
}

/** Arguments that express a preference, or that describe nothing on which the move depends. */
export const CHOICES: readonly string[] = [
  ...[
    "active",
    "strategy",
    "strategy.tree.kind",
    "strategy.none.kind",
    "fence",
    "finalized",
    "cleanUpSource",
    "forwardClientPort",
  ],
  ...["acceptDataLoss", "acceptForeignClients", "onFailure", "onCall.name", "onCall.contact", "reports"],
  // A wrong digest has the same effect as a missing digest; see `unit/migration/tree-acls.test.ts`.
  "strategy.tree.digests",
  ...under("target", "myIds installDir runAs inheritFrom notInherited tickTime initLimit syncLimit zooCfg"),
  // A password that does not open its key store is refused; see `secured-edge-cases.long.test.ts`.
  "target.secretSettings",
  ...under("target", "metrics metrics.exportJvmInfo jvm.initialHeap startsWithData removeData"),
  "source.acceptEmptyMajority",
  "target.acceptEmptyMajority",
  ...under("target.log4j", "level maxFileSize maxBackupIndex"),
  ...under("consumers.clickhouse", "kind name fence canary query.insecureSkipVerify"),
  ...under(
    "consumers.pegasus",
    "kind name method skipBadNodes skipLostPartitions acceptLost canary healthTimeoutSeconds",
  ),
  ...under("consumers.kafka", "kind name healthTimeoutSeconds"),
  ...under("consumers.generic", "kind name healthTimeoutSeconds rollout fence"),
];

function under(parent: string, names: string): string[] {
  return names.split(" ").map((name) => `${parent}.${name}`);
}
