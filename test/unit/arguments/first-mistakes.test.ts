/**
 * The first mistakes that a new user makes, each with its whole message. Read the messages as that user would: where it
 * is, what was found, what was expected, what to do.
 */
import { readArguments } from "../../../core/arguments/read";
import { readConfiguration } from "../../../core/configuration/configuration";
import { consumerSchema } from "../../../core/consumers/drivers";
import { formatProblem } from "../../../core/engine/errors";
import { migrationSchema } from "../../../core/migration/inputs/schema";
import { buildEnsembleInput, EXISTING_ENSEMBLE, buildHostArgs, SHA512 } from "../zookeeper/samples";

/** The consumer kinds as error messages list them, such as "clickhouse, pegasus or generic". */
const KINDS = new Intl.ListFormat("en-GB", { type: "disjunction" }).format(
  consumerSchema.options.map(({ shape }) => shape.kind.value),
);

const clickhouse = { kind: "clickhouse", hosts: buildHostArgs(["ck1"], "10.0.0.31") };
const migration = { source: EXISTING_ENSEMBLE, target: buildEnsembleInput(), consumers: { clickhouse } };

const buildMigrationWithSource = (change: object) => ({
  ...migration,
  source: { ...EXISTING_ENSEMBLE, ...change },
});
const buildMigrationWithTarget = (change: object) => ({
  ...migration,
  target: { ...migration.target, ...change },
});
const buildMigrationWithConsumer = (change: object) => ({
  ...migration,
  consumers: { clickhouse: { ...clickhouse, ...change } },
});
const buildMigrationWithSourceHost = (zk1: unknown) => buildMigrationWithSource({ hosts: { zk1 } });

const MISTAKES: readonly [string, unknown, string][] = [
  [
    "no source",
    { ...migration, source: undefined },
    "source: found nothing; expected the ensemble that has the data. Add source. [argument-missing]",
  ],
  [
    "no hosts",
    buildMigrationWithSource({ hosts: undefined }),
    "source.hosts: found nothing; expected the hosts, each by a short name of your choice, for example { zk1: { connection: { host: 192.0.2.11 } } }. Add source.hosts. [argument-missing]",
  ],
  [
    "hosts left empty",
    buildMigrationWithSource({ hosts: null }),
    "source.hosts: found nothing; expected the hosts, each by a short name of your choice, for example { zk1: { connection: { host: 192.0.2.11 } } }. Add source.hosts. [argument-missing]",
  ],
  [
    "a list of hosts",
    buildMigrationWithSource({ hosts: [{ connection: { host: "10.0.0.11" } }] }),
    "source.hosts: found a list; expected a map: the hosts, each by a short name of your choice, for example { zk1: { connection: { host: 192.0.2.11 } } }. Write a name in place of each dash. [argument-invalid]",
  ],
  [
    "an address for a host",
    buildMigrationWithSourceHost("10.0.0.11"),
    'source.hosts.zk1: found "10.0.0.11"; expected a map: a host with its connection, for example { connection: { host: 192.0.2.11 } }. Write it as in the example. [argument-invalid]',
  ],
  [
    "no connection around the address",
    buildMigrationWithSourceHost({ host: "10.0.0.11" }),
    "source.hosts.zk1.host: this argument does not exist. The arguments here are connection, address, sudo. Did you mean connection.host? [argument-unknown]",
  ],
  [
    "a port in the host",
    buildMigrationWithSourceHost({ connection: { host: "10.0.0.11:2222" } }),
    'source.hosts.zk1.connection.host: found "10.0.0.11:2222"; expected a name or an address alone. Write host: 10.0.0.11, port: 2222. [address-with-other-parts]',
  ],
  [
    "a user in the host",
    buildMigrationWithSourceHost({ connection: { host: "ops@10.0.0.11" } }),
    'source.hosts.zk1.connection.host: found "ops@10.0.0.11"; expected a name or an address alone. Write user: ops, host: 10.0.0.11. [address-with-other-parts]',
  ],
  [
    "a port in quotes",
    buildMigrationWithSourceHost({ connection: { host: "10.0.0.11", port: "22" } }),
    'source.hosts.zk1.connection.port: found "22"; expected a number from 1 to 65535: the SSH server\'s port (22 if it is left out). Write it without quotes: port: 22. [argument-invalid]',
  ],
  [
    "a password of digits",
    buildMigrationWithSourceHost({ connection: { host: "10.0.0.11", password: 123456 } }),
    "source.hosts.zk1.connection.password: found a number; expected text: the user's password. Put it in quotes. [argument-invalid]",
  ],
  [
    "a blank in a host's name",
    buildMigrationWithSource({ hosts: { "zk 1": { connection: { host: "10.0.0.11" } } } }),
    "source.hosts.zk 1: found a name that cannot be used; expected a short name of letters, digits and . _ -. Choose another name. [argument-name-invalid]",
  ],
  [
    "a path from home",
    buildMigrationWithSource({ dataDir: "~/zookeeper" }),
    'source.dataDir: found "~/zookeeper"; expected an absolute path, for example /var/lib/zookeeper. Write the whole path: ~ is not expanded on the hosts. [argument-invalid]',
  ],
  [
    "the address with a typing mistake of the published procedure",
    buildMigrationWithTarget({
      hosts: { ...migration.target.hosts, "zk-new3": { connection: { host: "127.26.64.168" } } },
    }),
    "target.hosts.zk-new3: 127.26.64.168 always means the machine itself, so the other servers cannot connect to it. Look for a typo, for example 127 in place of 172. [address-is-loopback]",
  ],
  [
    "no distribution",
    buildMigrationWithTarget({ distribution: undefined }),
    "target.distribution: found nothing; expected the release to install and its checksum, for example { url: https://…-bin.tar.gz, sha512: … }. Add target.distribution. [argument-missing]",
  ],
  [
    "no checksum",
    buildMigrationWithTarget({ distribution: { path: "/srv/zookeeper.tar.gz" } }),
    "target.distribution.sha512: found nothing; expected the SHA-512 of the release, from the .sha512 file beside it. Add target.distribution.sha512. [argument-missing]",
  ],
  [
    "a checksum without quotes",
    buildMigrationWithTarget({ distribution: { path: "/srv/zookeeper.tar.gz", sha512: 1e30 } }),
    "target.distribution.sha512: found the number 1e+30; expected text: the SHA-512 of the release, from the .sha512 file beside it. Put it in quotes. [argument-invalid]",
  ],
  [
    "a checksum with the file's name",
    buildMigrationWithTarget({ distribution: { path: "/srv/a-3.7.1", sha512: `${SHA512}  a` } }),
    "target.distribution.sha512: found a text of 131 characters; expected 128 hexadecimal digits (SHA-512). Correct target.distribution.sha512. [argument-invalid]",
  ],
  [
    "neither url nor path",
    buildMigrationWithTarget({ distribution: { sha512: SHA512 } }),
    "target.distribution: neither url nor path is set. Set either url, from which the hosts download the ZooKeeper archive, or path, a copy of it on this machine. [distribution-source-unclear]",
  ],
  [
    "a version without quotes",
    buildMigrationWithTarget({ version: 3.7 }),
    "target.version: found the number 3.7; expected a release such as 3.7.1. Correct target.version. [argument-invalid]",
  ],
  [
    "a port out of range",
    buildMigrationWithTarget({ clientPort: 21810000 }),
    "target.clientPort: found the number 21810000; expected a number from 1 to 65535: the port that clients connect to. Correct target.clientPort. [argument-invalid]",
  ],
  [
    "a heap with a blank",
    buildMigrationWithTarget({ jvm: { maxHeap: "5 GB" } }),
    'target.jvm.maxHeap: found "5 GB"; expected a size such as 4096m. Correct target.jvm.maxHeap. [argument-invalid]',
  ],
  [
    "yes for true",
    buildMigrationWithTarget({ removeData: "yes" }),
    'target.removeData: found "yes"; expected true or false: whether removing the ensemble removes its data. Write removeData: true or removeData: false, without quotes. [argument-invalid]',
  ],
  [
    "a level in small letters",
    buildMigrationWithTarget({ log4j: { level: "info" } }),
    'target.log4j.level: found "info"; expected TRACE, DEBUG, INFO, WARN or ERROR. Did you mean INFO? [argument-invalid]',
  ],
  [
    "a side that does not exist",
    { ...migration, active: "new" },
    'active: found "new"; expected target or source. Correct active. [argument-invalid]',
  ],
  [
    "a misspelt side",
    { ...migration, active: "traget" },
    'active: found "traget"; expected target or source. Did you mean target? [argument-invalid]',
  ],
  [
    "a misspelt strategy",
    { ...migration, strategy: "snapshots" },
    'strategy: found "snapshots"; expected auto (live where that is possible), live (everything, with a brief pause), snapshot (everything), { kind: tree, roots: [/path] } (a part of it) or { kind: none } (the consumer rebuilds its own). Did you mean snapshot? [argument-invalid]',
  ],
  [
    "a strategy without its roots",
    { ...migration, strategy: { kind: "tree" } },
    "strategy.roots: found nothing; expected the znodes that are copied with all below them. Add strategy.roots. [argument-missing]",
  ],
  [
    "a misspelt kind",
    buildMigrationWithConsumer({ kind: "clickhose" }),
    `consumers.clickhouse.kind: found "clickhose"; expected ${KINDS}. Did you mean clickhouse? [argument-invalid]`,
  ],
  [
    "no kind",
    buildMigrationWithConsumer({ kind: undefined }),
    `consumers.clickhouse.kind: found nothing; expected ${KINDS}. Add consumers.clickhouse.kind. [argument-missing]`,
  ],
  [
    "an argument in small letters",
    buildMigrationWithConsumer({ pausemode: "stopped" }),
    "consumers.clickhouse.pausemode: this argument does not exist. The arguments here are kind, name, hosts, secure, after, restart, stop, pauseMode, query, canary, writers. Did you mean pauseMode? [argument-unknown]",
  ],
  [
    "a command without a list",
    buildMigrationWithConsumer({ writers: { pause: "systemctl stop datax" } }),
    'consumers.clickhouse.writers.pause: found "systemctl stop datax"; expected a list: the commands that stop the jobs that write, in this order, before the write pause begins. Put it in brackets: [ … ]. [argument-invalid]',
  ],
  [
    "checks of a consumer that does not exist",
    { ...migration, verify: { clickhous: [] } },
    "verify.clickhous: found no consumer of that name; expected the name of a consumer: clickhouse. Correct the name. [verify-names-no-consumer]",
  ],
  [
    "an argument that does not exist",
    { ...migration, dryRun: true },
    "dryRun: this argument does not exist. The arguments here are source, target, active, strategy, cleanUpSource, sourceRetired, acceptLoss, makeZnodesPersistent, acceptForeignClients, abandonedConsumers, forwardClientPort, rehearseRollback, postponeTtlRestart, maxPauseSeconds, onFailure, consumers, finalized, verify, onCall, reports. Remove it. [argument-unknown]",
  ],
];

test.each(MISTAKES)("%s", (_, value, text) => {
  const read = readArguments(migrationSchema, value);
  expect("problems" in read ? read.problems.map(formatProblem).join("\n") : "accepted").toBe(text);
});

test("acceptLoss: true is refused with what it takes instead", () => {
  const { problems } = readConfiguration({ options: JSON.stringify({ acceptLoss: true }) });
  expect(problems.filter(({ where }) => where === "options.acceptLoss").map(formatProblem)).toEqual([
    expect.stringContaining("tokens that refusals have printed"),
  ]);
});
