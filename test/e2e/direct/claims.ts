/**
 * Classifies every migration argument as a claim (a statement about the hosts, which can be wrong) or a choice (a
 * preference of the user), and lists wrong values for each claim. `unit/arguments/claims.test.ts` fails if an argument
 * of the schema is in neither list.
 */
import type { Arguments, Ensemble } from "../../lab/arguments";
import { ZK_DATA_DIR, ZK_DATA_LOG_DIR } from "../../lab/layout";

/** Derives a wrong value from the correct one. Returning undefined omits the argument. */
export type Mistake = (correct: unknown, all: Arguments) => unknown;

export interface Claim {
  readonly mistakes: Readonly<Record<string, Mistake>>;
  /** Text that the refusal may contain instead of the argument's name. */
  readonly alias?: RegExp;
  /** Changes the other arguments so that the argument under test takes effect. */
  readonly given?: (all: Arguments) => void;
}

type Hosts = Ensemble["hosts"];

const defineWrongValues = (others: Readonly<Record<string, unknown>>, alias?: RegExp): Claim => ({
  mistakes: Object.fromEntries(Object.entries(others).map(([name, value]) => [name, () => value])),
  alias,
});

/**
 * Defines wrong versions of a host list: an extra host, a missing host, and two swapped addresses.
 * @param alias matches the name of the missing or extra host in the refusal
 */
function defineWrongHostLists(alias: RegExp, { swapped = true, missing = true } = {}): Claim {
  const mistakes: Record<string, Mistake> = {
    "one too many": (correct, all) => {
      const isOld = "zk-old1" in (correct as Hosts);
      const [name, others] = isOld
        ? ["ck2", all.consumers["clickhouse"]?.["hosts"]]
        : ["zk-old3", all.source.hosts];
      return { ...(correct as Hosts), [name]: (others as Hosts)[name] };
    },
  };
  if (missing)
    mistakes["one missing"] = (correct) => Object.fromEntries(Object.entries(correct as Hosts).slice(0, -1));
  if (swapped)
    mistakes["two addresses swapped"] = (correct) => {
      const [[a, first], [b, second]] = Object.entries(correct as Hosts) as [
        [string, Hosts[string]],
        [string, Hosts[string]],
      ];
      const withSwappedAddress = (host: Hosts[string], other: Hosts[string]) => ({
        ...host,
        address: other.connection["host"],
      });
      return {
        ...(correct as Hosts),
        [a]: withSwappedAddress(first, second),
        [b]: withSwappedAddress(second, first),
      };
    };
  return { mistakes, alias };
}

const NO_PROGRAM = { "a program that is not there": "/usr/local/bin/nothing" };

function defineWrongCommands(otherVerb: string, more: Readonly<Record<string, string>> = {}): Claim {
  const { mistakes } = defineWrongValues({ ...NO_PROGRAM, ...more });
  return {
    mistakes: { ...mistakes, "another verb": (correct) => String(correct).replace(/\w+$/, otherVerb) },
  };
}

const WRITER_COMMANDS_CLAIM = defineWrongValues(
  {
    "a program that is not there": [{ run: "nothing", on: "ck1" }],
    "a host that is not there": [{ run: "true", on: "ck9" }],
  },
  /ck9/,
);
const WITHOUT_TLS = defineWrongValues({ "while there is no TLS port": true });
const PORT_IN_USE_CLAIM = defineWrongValues({ "that of sshd": 22 });
const OTHER_CONFIG = "/opt/zookeeper-3.4.14/bin/zkServer.sh VERB /etc/other-zoo.cfg";

function enableClickHouseHttps(all: Arguments): void {
  Object.assign(all.consumers["clickhouse"] ?? {}, { query: { https: true, port: 8123 } });
}

function keepOnlyPegasusConsumer(all: Arguments): void {
  all.consumers = { pegasus: all.consumers["pegasus"] ?? {} };
  Object.assign(all, { strategy: { kind: "tree", roots: ["/pegasus/lab"] } });
}

function setPegasusShellHost(all: Arguments): void {
  const pegasus = all.consumers["pegasus"] ?? {};
  pegasus["shell"] = { run: pegasus["shell"], on: "pg-meta1" };
}

export const CLAIMS: Readonly<Record<string, Claim>> = {
  "source.hosts": defineWrongHostLists(/source\.hosts|ck2/),
  "source.clientPort": defineWrongValues(
    { "one that is closed": 2182, "the election port": 3888, "that of sshd": 22 },
    /2182|3888|port 22/,
  ),
  "source.lost": defineWrongValues({ "a member that serves": { gone: "zk-old2" } }),
  "source.dataDir": defineWrongValues({
    "that of the logs": ZK_DATA_LOG_DIR,
    "its parent": "/opt/zookeeper",
    "none that exists": "/nowhere",
  }),
  "source.dataLogDir": defineWrongValues({
    "that of the snapshots": ZK_DATA_DIR,
    "none that exists": "/nowhere",
  }),
  "source.start": defineWrongCommands("stop", {
    "that of another server": OTHER_CONFIG.replace("VERB", "start"),
  }),
  "source.stop": defineWrongCommands("status", {
    "that of another server": OTHER_CONFIG.replace("VERB", "stop"),
  }),

  "target.hosts": defineWrongHostLists(/zk-old3|zk-new[12]/, { missing: false }),
  "target.version": defineWrongValues({ "not that of the file": "3.8.4" }, /3\.8\.4/),
  "target.distribution.path": defineWrongValues({
    "another file": "/etc/passwd",
    "none that exists": "/nowhere.tar.gz",
  }),
  "target.distribution.sha512": defineWrongValues({ "another one": "ab".repeat(64) }, /SHA-512/),
  "target.distribution.url": {
    ...defineWrongValues(
      { "one at which nothing answers": "http://127.0.0.1:1/zookeeper.tar.gz" },
      /127\.0\.0\.1:1\//,
    ),
    given: (all) => delete (all.target["distribution"] as { path?: string }).path,
  },
  "target.clientPort": PORT_IN_USE_CLAIM,
  "target.peerPort": PORT_IN_USE_CLAIM,
  "target.electionPort": PORT_IN_USE_CLAIM,
  "target.metrics.port": { ...PORT_IN_USE_CLAIM, given: (all) => (all.target["metrics"] = {}) },
  "target.dataDir": defineWrongValues({ "a folder of somebody else": "/home/sre" }),
  "target.dataLogDir": defineWrongValues({ "a folder of somebody else": "/home/sre" }),
  "target.logDir": defineWrongValues({ "a folder of the system": "/var/log" }),
  "target.jvm.maxHeap": {
    ...defineWrongValues({ "more than the host has": "9999g", "less than the tree": "1k" }),
    // Otherwise the small heap would be refused for being less than `initialHeap`, before the tree is measured.
    given: (all) => Object.assign(all.target["jvm"] as object, { initialHeap: "1k" }),
  },
  "target.jvm.flags": defineWrongValues({
    "one that Java does not know": ["-XX:+Nonsense"],
    "a log in a missing directory": ["-Xloggc:/nowhere/gc.log"],
  }),
  "target.jvm.javaHome": defineWrongValues({ "a directory without Java": "/nowhere" }),
  "target.files": defineWrongValues({
    "a local file that does not exist": { one: { path: "/etc/zookeeper/one", localPath: "/nowhere" } },
    "the path of a file of the host": { one: { path: "/etc/hostname", text: "" } },
    "a host that is not there": { one: { path: "/etc/zookeeper/one", text: "", hosts: ["zk-new9"] } },
  }),
  "target.service": defineWrongValues({ "one that the hosts lack": "systemd" }),
  "target.inheritFrom.hosts": {
    mistakes: { "hosts without a server": (_, all) => all.target.hosts },
    alias: /skipACL/,
  },
  "target.inheritFrom.clientPort": {
    ...defineWrongValues({ "one that is closed": 2182 }, /skipACL/),
    given: (all) => (all.target["inheritFrom"] = { hosts: all.source.hosts }),
  },

  "strategy.tree.roots": {
    ...defineWrongValues(
      { "another znode": ["/clickhouse"], "none that exists": ["/nowhere"] },
      /roots|\/nowhere/,
    ),
    given: keepOnlyPegasusConsumer,
  },

  "consumers.clickhouse.hosts": defineWrongHostLists(/ck2|zk-old3/, { swapped: false }),
  "consumers.clickhouse.secure": WITHOUT_TLS,
  "consumers.clickhouse.configPath": defineWrongValues({
    "another file of it": "/etc/clickhouse-server/users.xml",
    "none that exists": "/nowhere.xml",
  }),
  "consumers.clickhouse.element": defineWrongValues({ "another one": "auxiliary_zookeepers/cold" }),
  "consumers.clickhouse.restart": defineWrongCommands("stop"),
  "consumers.clickhouse.stop": defineWrongCommands("restart"),
  "consumers.clickhouse.query.port": defineWrongValues(
    { "the native one": 9000, "one that is closed": 8124 },
    /9000|8124/,
  ),
  "consumers.clickhouse.query.https": defineWrongValues({ "while it is off": true }, /8443/),
  "consumers.clickhouse.query.caFile": {
    ...defineWrongValues({ "none that exists": "/nowhere.pem" }),
    given: enableClickHouseHttps,
  },
  "consumers.clickhouse.query.serverName": {
    ...defineWrongValues({ "of a server without TLS": "ck.example.com" }, /TLS|https/i),
    given: enableClickHouseHttps,
  },
  "consumers.clickhouse.query.user": defineWrongValues({ "another one": "nobody" }),
  "consumers.clickhouse.query.password": defineWrongValues({ "another one": "hunter2" }),
  "consumers.clickhouse.query.database": defineWrongValues({ "none that exists": "nowhere" }),
  "consumers.clickhouse.query.cluster": defineWrongValues({ "none that exists": "nowhere" }),
  "consumers.clickhouse.writers.pause": WRITER_COMMANDS_CLAIM,
  "consumers.clickhouse.writers.resume": WRITER_COMMANDS_CLAIM,
  "consumers.clickhouse.writers.addresses": {
    mistakes: { "that of the consumer": (_, all) => [getClickHouseAddress(all, "ck1")] },
  },

  "consumers.pegasus.metas": defineWrongHostLists(/pg-meta2|zk-old3/, { swapped: false }),
  "consumers.pegasus.configPath": defineWrongValues(
    { "that of the shell": "/pegasus/config.ini", "none that exists": "/nowhere.ini" },
    /\/pegasus\/config\.ini|nowhere/,
  ),
  "consumers.pegasus.start": defineWrongCommands("stop"),
  "consumers.pegasus.stop": defineWrongCommands("start"),
  "consumers.pegasus.shell": defineWrongValues({
    ...NO_PROGRAM,
    "that of a replica server": "/pegasus/run.sh shell --cluster pg-rep1:34801",
  }),
  "consumers.pegasus.shell.run": { ...defineWrongValues(NO_PROGRAM, /shell/), given: setPegasusShellHost },
  "consumers.pegasus.shell.on": {
    ...defineWrongValues({ "a host without it": "ck1", "a host that is not there": "ck9" }, /shell|ck9/),
    given: setPegasusShellHost,
  },
  "consumers.pegasus.clusterRoot": defineWrongValues({
    "its parent": "/pegasus",
    "another znode": "/clickhouse",
  }),
  "consumers.pegasus.writers.pause": WRITER_COMMANDS_CLAIM,
  "consumers.pegasus.writers.resume": WRITER_COMMANDS_CLAIM,

  "consumers.generic.hosts": {
    ...defineWrongHostLists(/zk-old3|\.52: this client has 1 connection/, { swapped: false }),
    // With forwarding, a host that is left out keeps working like any undeclared client, and is not refused.
    given: (all) => (all["forwardClientPort"] = false),
  },
  "consumers.generic.secure": WITHOUT_TLS,
  "consumers.generic.files.path": defineWrongValues(
    { "another file": "/etc/hostname", "none that exists": "/nowhere" },
    /hostname|nowhere/,
  ),
  "consumers.generic.files.key": defineWrongValues(
    { "another one": "retries", "none that exists": "nothing" },
    /retries|nothing/,
  ),
  "consumers.generic.files.format": defineWrongValues({ "another one": "xml" }, /member\.properties/),
  "consumers.generic.restart": defineWrongCommands("stop"),
  "consumers.generic.reload": defineWrongValues({ ...NO_PROGRAM, "another verb": "member stop" }),
  "consumers.generic.stop": defineWrongCommands("restart"),
  "consumers.generic.health": defineWrongValues(NO_PROGRAM),
  "consumers.generic.runAs": defineWrongValues({
    "another user": "nobody",
    "none that exists": "nothing",
  }),
  "consumers.generic.process": defineWrongValues({ "another program": "sshd" }),
  "consumers.generic.unit": defineWrongValues({ "another unit": "ssh" }),
  "consumers.generic.active": defineWrongValues(NO_PROGRAM),
  "consumers.generic.stepDown": {
    ...defineWrongValues(NO_PROGRAM),
    given(all) {
      for (const consumer of Object.values(all.consumers))
        if (consumer["kind"] === "generic") Object.assign(consumer, { active: "false" });
    },
  },
  "consumers.generic.writers.pause": WRITER_COMMANDS_CLAIM,
  "consumers.generic.writers.resume": WRITER_COMMANDS_CLAIM,
  "consumers.generic.writers.addresses": {
    mistakes: { "that of another consumer": (_, all) => [getClickHouseAddress(all, "ck1")] },
  },

  // The Kafka claims are tested in `forwarding.test.ts`, which has real brokers.
  "consumers.kafka.hosts": {
    mistakes: {
      "one too many": (correct, all) => ({ ...(correct as Hosts), "zk-old3": all.source.hosts["zk-old3"] }),
    },
    alias: /zk-old3/,
  },
  "consumers.kafka.secure": WITHOUT_TLS,
  "consumers.kafka.configPath": defineWrongValues(
    { "another file": "/etc/hostname", "none that exists": "/nowhere" },
    /hostname|nowhere/,
  ),
  "consumers.kafka.restart": defineWrongValues({ ...NO_PROGRAM, "another verb": "systemctl stop kafka" }),
  "consumers.kafka.stop": defineWrongValues({ ...NO_PROGRAM, "another verb": "systemctl restart kafka" }),
  "consumers.kafka.runAs": defineWrongValues({ "another user": "root", "none that exists": "nothing" }),
  "consumers.kafka.process": defineWrongValues({ "another program": "sshd" }),
  "consumers.kafka.unit": defineWrongValues({ "another unit": "ssh" }),
  "consumers.kafka.writers.pause": WRITER_COMMANDS_CLAIM,
  "consumers.kafka.writers.resume": WRITER_COMMANDS_CLAIM,
  "consumers.kafka.writers.addresses": {
    mistakes: {
      "that of a broker": (_, all) => [
        (all.consumers["kafka"]?.["hosts"] as Hosts)["app1"]?.connection["host"],
      ],
    },
  },

  verify: defineWrongValues({
    "for no consumer": { nobody: ["true"] },
    "a program that is not there": { clickhouse: ["nothing"] },
  }),
};

function getClickHouseAddress(all: Arguments, name: string): unknown {
  return (all.consumers["clickhouse"]?.["hosts"] as Hosts | undefined)?.[name]?.connection["host"];
}

/** Arguments that express a preference, or that describe nothing on which the move depends. */
export const CHOICES: readonly string[] = [
  ...[
    "active",
    "strategy",
    "strategy.tree.kind",
    "strategy.none.kind",
    "finalized",
    "cleanUpSource",
    "sourceRetired",
    "forwardClientPort",
  ],
  ...["acceptLoss", "acceptForeignClients", "onFailure", "onCall.name", "onCall.contact", "reports"],
  ...["makeZnodesPersistent", "abandonedConsumers", "rehearseRollback", "maxPauseSeconds"],
  // Needs no wrong value here: a wrong digest acts like a missing digest; see `unit/migration/tree-acls.test.ts`.
  "strategy.tree.digests",
  ...prefixArgumentPaths(
    "target",
    "myIds installDir runAs inheritFrom notInherited tickTime initLimit syncLimit zooCfg",
  ),
  // Needs no wrong value here: `secured-edge-cases.test.ts` tests a key store that cannot be opened.
  "target.secretSettings",
  ...prefixArgumentPaths(
    "target",
    "metrics metrics.exportJvmInfo jvm.initialHeap startsWithData removeData takeOverFrom",
  ),
  "target.acceptLoss",
  // Need no wrong value here: `unit/zookeeper/backup-file.test.ts` tests a missing file, a damaged one and another checksum.
  ...prefixArgumentPaths("target.restoreFrom", "path sha256 replaceData attempt"),
  ...prefixArgumentPaths("target.log4j", "level maxFileSize maxBackupIndex"),
  ...prefixArgumentPaths("consumers.clickhouse", "kind name after pauseMode canary query.insecureSkipVerify"),
  ...prefixArgumentPaths(
    "consumers.pegasus",
    "kind name after method skipBadNodes skipLostPartitions acceptLost healthTimeoutSeconds",
  ),
  // Needs no wrong value here: it is unused while a meta server runs. See `unit/pegasus/damaged-metadata.test.ts`.
  "consumers.pegasus.replicaServers",
  ...prefixArgumentPaths("consumers.kafka", "kind name after healthTimeoutSeconds"),
  ...prefixArgumentPaths(
    "consumers.generic",
    "kind name after order healthTimeoutSeconds rollout stopDuringPause",
  ),
];

function prefixArgumentPaths(parent: string, names: string): string[] {
  return names.split(" ").map((name) => `${parent}.${name}`);
}
