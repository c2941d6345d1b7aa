/** Real clients of ZooKeeper on the lab `apps`: two Kafka brokers, Curator's recipes, a producer, and kazoo. */
import { spawn, type ChildProcessByStdio } from "node:child_process";
import { copyFileSync } from "node:fs";
import { createInterface } from "node:readline";
import type { Readable, Writable } from "node:stream";
import { getCheckoutDir, filterByRole } from "../../lab/layout";
import { runOrThrow } from "../../lab/shell";
import { pollUntil } from "../../lab/wait";
import type { Scene } from "../direct/scene";
import type { Lab } from "../../lab/lab";
import { getSecurityJvmFlags, SECURITY_DIR } from "../../lab/security";

/** The final report of a {@link Witness}. */
export interface WitnessReport {
  /** The number of acknowledged writes or messages. */
  readonly done: number;
  readonly faults: readonly string[];
}

export const KAFKA_CONFIG = "/etc/kafka/server.properties";
const SMALL_JVM = ["-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1"];

let fetched: Promise<string> | undefined;

function fetchClientLibraries(): Promise<string> {
  fetched ??= runOrThrow([process.execPath, `${getCheckoutDir()}/scripts/real-clients.mjs`]).then(
    (output) => output.trim().split("\n").at(-1) ?? "",
  );
  return fetched;
}

/**
 * Installs and starts a Kafka broker. Arguments: $1 the directory of the jars, $2 broker.id, $3 zookeeper.connect, $4
 * the broker's address.
 */
const INSTALL_KAFKA_SCRIPT = `set -e
mkdir -p /opt/kafka /etc/kafka /var/lib/kafka; mount --bind "$1" /opt/kafka; chown nobody /var/lib/kafka
printf '%s\\n' "broker.id=$2" "zookeeper.connect=$3" "listeners=PLAINTEXT://$4:9092" log.dirs=/var/lib/kafka/data \\
  log.cleaner.enable=false log.index.size.max.bytes=65536 >${KAFKA_CONFIG}
printf '%s\\n' log4j.rootLogger=INFO,F log4j.appender.F=org.apache.log4j.FileAppender log4j.appender.F.File=/var/lib/kafka/log \\
  log4j.appender.F.layout=org.apache.log4j.PatternLayout 'log4j.appender.F.layout.ConversionPattern=%d %p %m%n' >/etc/kafka/log4j.properties
printf '%s\\n' '[Service]' User=nobody SuccessExitStatus=143 \\
  'ExecStart=/usr/bin/java ${SMALL_JVM.join(" ")} -cp /etc/kafka:/opt/kafka/* kafka.Kafka ${KAFKA_CONFIG}' >/etc/systemd/system/kafka.service
systemctl start kafka`;

/** Starts broker 1 on app1 and broker 2 on app2. The lab must run systemd. */
export async function startKafka(scene: Scene, servers: string): Promise<void> {
  const jars = `${await fetchClientLibraries()}/lib`;
  const hosts = filterByRole(scene.lab.specs, "app");
  await Promise.all(
    hosts.map(({ name, address }, index) =>
      scene.runOnHost(name, INSTALL_KAFKA_SCRIPT, jars, `${index + 1}`, `${servers}/kafka`, address),
    ),
  );
  await Promise.all(hosts.map(({ name }) => waitForKafkaLogLine(scene, name, STARTED)));
}

/** Returns the arguments that declare the brokers of {@link startKafka} as a consumer. */
export function buildKafkaConsumer(scene: Scene): object {
  const { connection } = scene.buildRawArgs().source.hosts["zk-old1"]!;
  const hosts = filterByRole(scene.lab.specs, "app").map(({ name, address: host }) => {
    const { hostKey } = scene.lab.inventory.hosts[name]!;
    return [name, { connection: { ...connection, host, hostKey } }] as const;
  });
  return {
    kind: "kafka",
    hosts: Object.fromEntries(hosts),
    configPath: KAFKA_CONFIG,
    restart: "systemctl restart kafka",
    stop: "systemctl stop kafka",
  };
}

const STARTED = "] started";

export function readKafkaLog(scene: Scene, name: string): string {
  return String(scene.lab.host(name).readFile("/var/lib/kafka/log") ?? "");
}

function waitForKafkaLogLine(scene: Scene, name: string, text: string, from = 0): Promise<void> {
  const checkLogForText = async () =>
    readKafkaLog(scene, name).includes(text, from) ? undefined : readKafkaLog(scene, name).slice(-300);
  return pollUntil(`${name} logs "${text}"`, checkLogForText, 120_000);
}

async function buildAuthenticatedClientCommand(
  { inventory: { security } }: Lab,
  servers: string,
): Promise<string[]> {
  const program = [
    "-cp",
    `${await fetchClientLibraries()}/lib/*`,
    `${__dirname}/Login.java`,
    servers,
    `${SECURITY_DIR}/client.cfg`,
  ];
  return ["java", ...SMALL_JVM, ...(security ? getSecurityJvmFlags(security) : []), ...program];
}

/** A real ZooKeeper client in a child process, which records faults and answers each input line with a line of JSON. */
export class Witness {
  private readonly child: ChildProcessByStdio<Writable, Readable, Readable>;
  private readonly lines: AsyncIterator<string>;
  private errors = "";

  private constructor([program = "", ...args]: readonly string[]) {
    this.child = spawn(program, args);
    this.child.stderr.on(
      "data",
      (chunk: Buffer) => (this.errors = (this.errors + String(chunk)).slice(-2000)),
    );
    this.lines = createInterface({ input: this.child.stdout })[Symbol.asyncIterator]();
  }

  /** Starts `Witness.java`, a Curator client and Kafka producer, on this machine. */
  static async startCuratorAndKafkaClient(scene: Scene, servers: string): Promise<Witness> {
    const brokers = filterByRole(scene.lab.specs, "app").map(({ address }) => `${address}:9092`);
    const program = ["-cp", `${await fetchClientLibraries()}/lib/*`, `${__dirname}/Witness.java`];
    return new Witness(["java", ...SMALL_JVM, ...program, servers, brokers.join()]).waitUntilReady();
  }

  /** Starts `AbruptRecipes.java` on this machine. */
  static async startAbruptRecipes(servers: string): Promise<Witness> {
    const program = ["-cp", `${await fetchClientLibraries()}/lib/*`, `${__dirname}/AbruptRecipes.java`];
    return new Witness(["java", ...SMALL_JVM, ...program, servers]).waitUntilReady();
  }

  /** Starts `Leaders.java` on this machine, with a client for each connect string. */
  static async startLeaders(connectStrings: readonly string[]): Promise<Witness> {
    const program = ["-cp", `${await fetchClientLibraries()}/lib/*`, `${__dirname}/Leaders.java`];
    return new Witness(["java", ...SMALL_JVM, ...program, ...connectStrings]).waitUntilReady();
  }

  /** Starts `Login.java`, a client that authenticates with SASL or TLS, on a host of a secured lab. */
  static async startAuthenticatedClient(lab: Lab, servers: string, on = "app1"): Promise<Witness> {
    return new Witness(
      lab.host(on).buildNsenterCommand(await buildAuthenticatedClientCommand(lab, servers)),
    ).waitUntilReady();
  }

  /** Starts `HBasePuts.java` on host app2, after `startHdfsAndHBase`. */
  static startHBaseClient(lab: Lab): Promise<Witness> {
    const [host, source] = [lab.host("app2"), "/opt/hbase/HBasePuts.java"];
    copyFileSync(`${__dirname}/HBasePuts.java`, host.toMachinePath(source));
    return new Witness(host.buildNsenterCommand(["/opt/hbase/bin/hbase", source])).waitUntilReady();
  }

  /**
   * Starts `witness.py`.
   * @param on the lab host to run it on; by default this machine
   */
  static async startKazoo(scene: Pick<Scene, "lab">, servers: string, on?: string): Promise<Witness> {
    const argv = [
      "env",
      `PYTHONPATH=${await fetchClientLibraries()}/python`,
      "/usr/bin/python3",
      "-B",
      `${__dirname}/witness.py`,
      servers,
    ];
    return new Witness(
      on === undefined ? argv : scene.lab.host(on).buildNsenterCommand(argv),
    ).waitUntilReady();
  }

  sendCommand<Answer = WitnessReport>(line: string): Promise<Answer> {
    this.child.stdin.write(`${line}\n`);
    return this.readAnswer();
  }

  waitForInSyncReplicas(): Promise<void> {
    const checkReplicasInSync = async () => {
      const sizes = await this.sendCommand<number[]>("isr");
      return sizes.every((size) => size === 2) ? undefined : `in sync: ${sizes.join()}`;
    };
    return pollUntil("both replicas of every partition are in sync", checkReplicasInSync, 90_000);
  }

  /** Sends `line`, and expects a report of more than 100 acknowledged operations and no faults. */
  async expectNoFaults(line: string): Promise<void> {
    const { done, faults } = await this.sendCommand(line);
    console.log(`${line}: ${done} acknowledged`);
    expect({ faults, hasWorked: done > 100 }).toEqual({ faults: [], hasWorked: true });
  }

  kill(): void {
    this.child.kill("SIGKILL");
    this.child.stdin.end();
  }

  private async waitUntilReady(): Promise<this> {
    await this.readAnswer();
    return this;
  }

  private async readAnswer<Answer>(): Promise<Answer> {
    const line = await this.lines.next();
    if (line.done) throw new Error(`the witness has ended: ${this.errors}`);
    return JSON.parse(line.value) as Answer;
  }
}
