/**
 * Tests the preflight refusals and their messages. All tests share one lab that is never reset, because a refusal must
 * not change anything. The last test verifies that for the files of every host.
 */
import { readArguments } from "../../../core/arguments/read";
import { formatProblem } from "../../../core/engine/errors";
import { prepareMigration } from "../../../core/migration/prepare/migration";
import { withMigrationRuntime } from "../../../core/migration/session/open";
import { readHistory } from "../../../core/migration/state/history";
import { migrationSchema } from "../../../core/migration/inputs/schema";
import { reviewEnsemble } from "../../../core/operations/ensemble/preview";
import { ensureEnsemble } from "../../../core/operations/ensemble/ensure";
import type { Arguments, Ensemble } from "../../lab/arguments";
import { queryClickHouse } from "../../lab/clickhouse";
import { BRIDGE_ADDRESS } from "../../lab/layout";
import { pollUntil } from "../../lab/wait";
import { runPreview } from "../direct/discovered";
import { withDownloadServer } from "../direct/download";
import { Scene, captureRun } from "../direct/scene";
import { withZooKeeperSession } from "../direct/tree";

const METRIKA = "/etc/clickhouse-server/metrika.xml";
let scene: Scene;
let before: string;

beforeAll(async () => {
  scene = await Scene.openWithoutTarget();
  before = await checksumHostFiles();
});
afterAll(() => scene?.close());

/**
 * Returns checksums of every file that the provider could change on any host: installation, state and configuration.
 */
async function checksumHostFiles(): Promise<string> {
  const lines = await Promise.all(
    scene.lab.specs.map(async ({ name }) => {
      const script = `find /opt/zookeeper /var/lib/pulumi-zookeeper /etc/clickhouse-server -type f ! -path "*/version-2/*" ! -name "*.pid" 2>/dev/null | sort | xargs -r sha256sum; id zookeeper 2>/dev/null; true`;
      return `${name}\n${await scene.runOnHost(name, script)}`;
    }),
  );
  return lines.join("\n");
}

/** Returns the problems that the preview of the target ensemble reports. */
async function getTargetPreviewProblems(change: (target: Ensemble) => void): Promise<string> {
  const { output, failed } = await captureRun(async (log) => {
    const { problems } = await reviewEnsemble(scene.buildTargetArgs(change));
    problems.forEach((problem) => log(formatProblem(problem)));
  });
  return `${output}${failed}`;
}

/** Returns the problems that the preview of the migration reports. */
async function getMigrationPreviewProblems(change: (args: Arguments) => void): Promise<string> {
  const { output, failed } = await captureRun(async (log) => {
    const args = scene.buildArgs(change);
    const { problems } = await withMigrationRuntime(args, (runtime) =>
      prepareMigration({ runtime, args, history: readHistory([]) }, "move"),
    );
    problems.forEach((problem) => log(formatProblem(problem)));
  });
  return `${output}${failed}`;
}

function createClickHouseConsumerAdder(
  change: (consumer: Record<string, unknown>) => void = () => undefined,
) {
  return (args: Arguments) => {
    const clickhouse = structuredClone((args["lab consumers"] as Arguments["consumers"])["clickhouse"] ?? {});
    change(clickhouse);
    args.consumers["clickhouse"] = clickhouse;
  };
}

/** Waits until ClickHouse's loaded configuration satisfies the predicate. ClickHouse reloads every two seconds. */
async function waitForConfigReload(isExpected: (config: string) => boolean): Promise<void> {
  await pollUntil("ck1 has loaded its files again", async () => {
    const config = await scene.runOnHost("ck1", "cat /var/lib/clickhouse/preprocessed_configs/config.xml");
    return isExpected(config) ? undefined : "not yet";
  });
}

const getHost = (ensemble: Ensemble, name: string) => {
  const host = ensemble.hosts[name];
  if (!host) throw new Error(`no ${name} in the arguments`);
  return host;
};

/** Extracts the error code from the end of each line. */
const extractErrorCodes = (output: string) =>
  output.split("\n").map((line) => /\[([\w-]+)\]$/.exec(line)?.[1]);

test("the unmodified lab passes all checks, even with a client that is not a consumer, which is forwarded", async () => {
  expect(await getTargetPreviewProblems(() => undefined)).toBe("");
  await withZooKeeperSession(scene.lab.inventory.old, async () => {
    expect(await getMigrationPreviewProblems(createClickHouseConsumerAdder())).toBe("");
  });
});

describe("the target's hosts", () => {
  test("a wrong host key is refused", async () => {
    const other = scene.lab.inventory.hosts["zk-new1"]?.hostKey;
    const output = await getTargetPreviewProblems((target) => {
      getHost(target, "zk-new2").connection["hostKey"] = other;
    });
    expect(output).toContain("hosts.zk-new2.connection.hostKey");
    expect(output).toContain("[host-key-mismatch]");
  });

  test("a missing host key is refused with the command that fetches it", async () => {
    const output = await getTargetPreviewProblems((target) => {
      delete getHost(target, "zk-new2").connection["hostKey"];
    });
    expect(output).toContain("hosts.zk-new2.connection.hostKey");
    expect(output).toContain("pulumi-zookeeper host-keys");
  });

  test("a port that is in use is refused", async () => {
    const output = await getTargetPreviewProblems((target) => {
      target["electionPort"] = 22;
    });
    expect(output).toMatch(/zk-new1: .*sshd.*electionPort/);
    expect(extractErrorCodes(output)).toContain("port-taken");
  });

  test("a host without Java is refused", async () => {
    await scene.runOnHost(
      "zk-new3",
      "which -a java > /run/javas; for java in $(cat /run/javas); do mount --bind /etc/hostname $java; done",
    );
    const output = await getTargetPreviewProblems(() => undefined);
    // A binary that has two names was mounted over twice, so every name is unmounted.
    await scene.runOnHost("zk-new3", "for java in $(cat /run/javas); do umount $java; done; java -version");
    expect(extractErrorCodes(output)).toEqual(["java-missing"]);
    expect(output).toMatch(/^zk-new3: /);
  });

  test("a host with too little disk space is refused", async () => {
    await scene.runOnHost(
      "zk-new2",
      "mkdir -p /var/log/zookeeper && mount -t tmpfs -o size=20m tmpfs /var/log/zookeeper",
    );
    const output = await getTargetPreviewProblems(() => undefined);
    await scene.runOnHost("zk-new2", "umount /var/log/zookeeper && rmdir /var/log/zookeeper");
    expect(extractErrorCodes(output)).toEqual(["install-disk-full"]);
    expect(output).toContain("zk-new2:/var/log/zookeeper");
  });

  test("a firewall between the hosts is refused", async () => {
    const rule = "iifname != lo tcp dport 4181 reject with tcp reset";
    await scene.runOnHost(
      "zk-new2",
      `nft "table inet own { chain in { type filter hook input priority 0; ${rule}; }; }"`,
    );
    const { refused } = await runPreview(scene.buildRawArgs());
    await scene.runOnHost("zk-new2", "nft delete table inet own");
    expect(refused).toContain(`${scene.lab.host("zk-new2").spec.address}:4181`);
  });

  test("a loopback address is refused, such as the published procedure's typo of 127 for 172", async () => {
    const output = await getTargetPreviewProblems((target) => {
      getHost(target, "zk-new3").connection["host"] = "127.26.64.168";
    });
    expect(extractErrorCodes(output)).toEqual(["address-is-loopback"]);
  });

  test("two servers with the same myid are refused", async () => {
    const output = await getTargetPreviewProblems((target) => {
      target["myIds"] = { "zk-new1": 1, "zk-new2": 2, "zk-new3": 2 };
    });
    expect(extractErrorCodes(output)).toEqual(["myid-used-twice"]);
  });
});

test("without forwarding, a client that is not a consumer needs acceptForeignClients, but a consumer that is declared by host name does not", async () => {
  const byName = createClickHouseConsumerAdder((consumer) => {
    for (const [name, host] of Object.entries((consumer as unknown as Ensemble).hosts)) host.address = name;
  });
  const getProblems = (options: object) =>
    getMigrationPreviewProblems((args) => byName(Object.assign(args, { forwardClientPort: false }, options)));
  await withZooKeeperSession(scene.lab.inventory.old, async () => {
    const output = await getProblems({});
    expect(output).toContain(`${BRIDGE_ADDRESS}: `);
    // A replica that was mistaken for another client would add a problem.
    expect(extractErrorCodes(output)).toEqual(["foreign-clients"]);
    expect(output).toContain("acceptForeignClients: true");
    expect(await getProblems({ acceptForeignClients: true })).toBe("");
  });
});

describe("in one preview with four independent faults", () => {
  const ZOO_CFG = "/opt/zookeeper-3.4.14/conf/zoo.cfg";
  const getAddress = (name: string) => scene.lab.host(name).spec.address;
  let output: string;

  beforeAll(async () => {
    const ck2 = scene.lab.host("ck2").spec;
    await scene.runOnHost(
      "zk-old2",
      `cp -p ${ZOO_CFG} /run/zoo.cfg && echo server.4=${getAddress("zk-new1")}:2888:3888 >> ${ZOO_CFG}`,
    );
    await scene.runOnHost("ck1", 'mount --bind "$1" "$1" && mount -o remount,bind,ro "$1"', METRIKA);
    await scene.runOnHost("ck2", 'ip route add unreachable "$1"', getAddress("zk-new2"));
    await queryClickHouse(ck2, "DETACH TABLE lab.events");

    output = await getMigrationPreviewProblems(createClickHouseConsumerAdder());

    await scene.runOnHost("zk-old2", `cat /run/zoo.cfg > ${ZOO_CFG}`);
    await scene.runOnHost("ck1", 'umount "$1"', METRIKA);
    await scene.runOnHost("ck2", 'ip route del unreachable "$1"', getAddress("zk-new2"));
    await queryClickHouse(ck2, "ATTACH TABLE lab.events");
    await scene.lab.waitUntilReady();
  });

  test("a source whose zoo.cfg lists a target server is refused", () => {
    expect(output).toContain(`zk-old2:`);
    expect(output).toContain(`server.4=${getAddress("zk-new1")}:2888:3888`);
    expect(extractErrorCodes(output)).toContain("ensembles-know-each-other");
  });

  test("a configuration file that cannot be written is refused", () => {
    expect(output).toContain(`ck1:${METRIKA}: `);
    expect(extractErrorCodes(output)).toContain("file-not-writable");
  });

  test("a replica that cannot reach the target is refused", () => {
    expect(output).toMatch(new RegExp(`ck2: .*${getAddress("zk-new2")}:2181`));
    expect(extractErrorCodes(output)).toContain("consumer-cannot-reach-target");
  });

  test("a table with an inactive replica is refused", () => {
    expect(output).toContain("ck1: lab.events");
    expect(extractErrorCodes(output)).toContain("clickhouse-replica-inactive");
  });
});

describe("ClickHouse", () => {
  test("a replica that is not among the consumer's hosts is refused", async () => {
    const output = await getMigrationPreviewProblems((args) => {
      args["acceptForeignClients"] = true;
      createClickHouseConsumerAdder((consumer) => delete (consumer as unknown as Ensemble).hosts["ck2"])(
        args,
      );
    });
    expect(output).toMatch(/^ck2: /);
    expect(extractErrorCodes(output)).toContain("clickhouse-replica-undeclared");
  });

  test("ZooKeeper nodes that partly come from another file are refused", async () => {
    const directory = "/etc/clickhouse-server/config.d";
    const nodes = scene.lab.inventory.old
      .split(",")
      .map((server) => server.split(":"))
      .map(
        ([host, port], index) => `<node index="1${index}"><host>${host}</host><port>${port}</port></node>`,
      );
    // Without the attribute of the element in config.xml, ClickHouse would keep these as a second element, which it ignores.
    const writeNodes = (file: string, written: readonly string[]) =>
      scene.runOnHost(
        "ck1",
        'mkdir -p "$1"; printf %s "$3" > "$1/$2"',
        directory,
        file,
        `<yandex><zookeeper optional="true">${written.join("")}</zookeeper></yandex>`,
      );
    await writeNodes("one.xml", nodes);
    await writeNodes("two.xml", ['<node index="20"><host>10.9.9.2</host><port>2181</port></node>']);
    await waitForConfigReload((config) => config.includes("10.9.9.2"));
    const output = await getMigrationPreviewProblems(createClickHouseConsumerAdder());
    await scene.runOnHost("ck1", 'rm "$1"/two.xml "$1"/one.xml', directory);
    await waitForConfigReload((config) => !config.includes("10.9.9.2"));
    expect(output).toContain("has loaded 10.9.9.2:2181 from another file");
    expect(extractErrorCodes(output)).toContain("clickhouse-nodes-not-editable");
    expect(output).toContain(`${directory}/two.xml`);
  });

  test("a host whose sshd forbids TCP forwarding is refused, and so is a wrong password on the other host", async () => {
    const setTcpForwarding = (value: string) => scene.runOnHost("ck1", ALLOW_FORWARDING, value);
    await setTcpForwarding("no");
    const output = await getMigrationPreviewProblems(
      createClickHouseConsumerAdder(
        (consumer) => (consumer["query"] = { user: "default", password: "wrong" }),
      ),
    );
    await setTcpForwarding("yes");
    expect(output).toMatch(/^ck1: /);
    expect(output).toMatch(/^ck2: .*Authentication failed/m);
    expect(output).toContain("clickhousePassword");
    expect(extractErrorCodes(output)).toEqual(["ssh-forwarding-forbidden", "clickhouse-user-refused"]);
  });
});

describe("the release", () => {
  const WRONG_SHA512 = "0".repeat(128);

  test("a wrong SHA-512 of an uploaded file is refused in the preview", async () => {
    const { path, sha512 } = scene.lab.inventory.distribution;
    const output = await getTargetPreviewProblems((target) => {
      target["distribution"] = { path, sha512: WRONG_SHA512 };
    });
    expect(output).toContain(
      `distribution.path: found SHA-512 ${sha512} of ${path}; expected SHA-512 ${WRONG_SHA512}`,
    );
  });

  test("a wrong SHA-512 of a downloaded file is refused before anything is installed", async () => {
    const { path, sha512, version } = scene.lab.inventory.distribution;
    await withDownloadServer(path, async (url) => {
      const args = scene.buildTargetArgs((target) =>
        Object.assign(target, { version, distribution: { url, sha512: WRONG_SHA512 } }),
      );
      const { failed } = await captureRun((log) => ensureEnsemble(args, { log }));
      expect(failed).toContain(`zk-new1: ${url}: found SHA-512 ${sha512}; expected SHA-512 ${WRONG_SHA512}`);
      expect(failed).toContain("[release-checksum-differs]");
    });
  });
});

test("a misspelled argument is refused with a suggestion", () => {
  const read = readArguments(migrationSchema, { ...scene.buildRawArgs(), stratgy: "live" });
  expect("problems" in read && read.problems.map(formatProblem).join()).toContain("Did you mean strategy?");
});

test("the refusals have changed nothing on any host, except the journals of the two installations", async () => {
  const listLinesOutsideJournalDirectory = (text: string) =>
    text.split("\n").filter((line) => line !== "" && !line.includes("/var/lib/pulumi-zookeeper/"));
  expect(listLinesOutsideJournalDirectory(await checksumHostFiles())).toEqual(
    listLinesOutsideJournalDirectory(before),
  );
});

/**
 * Sets AllowTcpForwarding to $1 and reloads sshd. Ends the existing connections so that none is reused, and waits until
 * sshd listens again.
 */
const ALLOW_FORWARDING = `
listener() { awk '$2 ~ /:0016$/ && $4 == "0A" { print $10 }' /proc/net/tcp; }
before=$(listener)
sed -i "s/^AllowTcpForwarding.*/AllowTcpForwarding $1/" /etc/ssh/sshd_config
kill -HUP $(pgrep -o sshd)
while pkill -f "^sshd[^ ]*: root"; do sleep 0.02; done
until now=$(listener) && [ -n "$now" ] && [ "$now" != "$before" ]; do sleep 0.02; done`;
