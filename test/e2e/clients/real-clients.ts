/** Real clients of ZooKeeper on the lab `apps`: two Kafka brokers, Curator's recipes, a producer, and kazoo. */
import { spawn, type ChildProcessByStdio } from "node:child_process";
import { createInterface } from "node:readline";
import type { Readable, Writable } from "node:stream";
import { checkout, withRole } from "../../lab/layout";
import { must } from "../../lab/shell";
import { until } from "../../lab/wait";
import type { Scene } from "../direct/scene";
import type { Lab } from "../../lab/lab";
import { flagsOf, SECURITY_DIR } from "../../lab/security";

/** The final report of a {@link Witness}. */
export interface Witnessed {
  /** The number of acknowledged writes or messages. */
  readonly done: number;
  readonly faults: readonly string[];
}

export const KAFKA_CONFIG = "/etc/kafka/server.properties";
const SMALL_JVM = ["-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1"];

let fetched: Promise<string> | undefined;

function home(): Promise<string> {
  fetched ??= must([process.execPath, `${checkout()}/scripts/real-clients.mjs`]).then(
    (said) => said.trim().split("\n").at(-1) ?? "",
  );
  return fetched;
}

/** Arguments: $1 the directory of the jars, $2 broker.id, $3 zookeeper.connect, $4 the broker's address. */
const INSTALL = `set -e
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
  const jars = `${await home()}/lib`;
  const hosts = withRole(scene.lab.specs, "app");
  await Promise.all(
    hosts.map(({ name, address }, at) =>
      scene.on(name, INSTALL, jars, `${at + 1}`, `${servers}/kafka`, address),
    ),
  );
  await Promise.all(hosts.map(({ name }) => untilLogged(scene, name, STARTED)));
}

const STARTED = "] started";

export function kafkaLog(scene: Scene, name: string): string {
  return String(scene.lab.host(name).peek("/var/lib/kafka/log") ?? "");
}

function untilLogged(scene: Scene, name: string, text: string, from = 0): Promise<void> {
  const look = async () =>
    kafkaLog(scene, name).includes(text, from) ? undefined : kafkaLog(scene, name).slice(-300);
  return until(`${name} logs "${text}"`, look, 120_000);
}

/** Restarts a broker, and expects its controlled shutdown to succeed. */
export async function restartBroker(scene: Scene, name: string): Promise<void> {
  const from = kafkaLog(scene, name).length;
  await scene.on(name, "systemctl restart kafka");
  expect(kafkaLog(scene, name).slice(from)).toContain("Controlled shutdown request returned successfully");
  await untilLogged(scene, name, STARTED, from);
}

export async function loginCommand({ inventory: { security } }: Lab, servers: string): Promise<string[]> {
  const program = [
    "-cp",
    `${await home()}/lib/*`,
    `${__dirname}/Login.java`,
    servers,
    `${SECURITY_DIR}/client.cfg`,
  ];
  return ["java", ...SMALL_JVM, ...(security ? flagsOf(security) : []), ...program];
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

  /** Starts `Witness.java` on this machine. */
  static async java(scene: Scene, servers: string): Promise<Witness> {
    const brokers = withRole(scene.lab.specs, "app").map(({ address }) => `${address}:9092`);
    const program = ["-cp", `${await home()}/lib/*`, `${__dirname}/Witness.java`];
    return new Witness(["java", ...SMALL_JVM, ...program, servers, brokers.join()]).ready();
  }

  /** Starts `Login.java` on app1 of a secured lab. */
  static async login(lab: Lab, servers: string): Promise<Witness> {
    return new Witness(lab.host("app1").enter(await loginCommand(lab, servers))).ready();
  }

  /**
   * Starts `witness.py`.
   * @param on the lab host to run it on; by default this machine
   */
  static async kazoo(scene: Scene, servers: string, on?: string): Promise<Witness> {
    const argv = [
      "env",
      `PYTHONPATH=${await home()}/python`,
      "/usr/bin/python3",
      "-B",
      `${__dirname}/witness.py`,
      servers,
    ];
    return new Witness(on === undefined ? argv : scene.lab.host(on).enter(argv)).ready();
  }

  ask<Answer = Witnessed>(line: string): Promise<Answer> {
    this.child.stdin.write(`${line}\n`);
    return this.answer();
  }

  untilInSync(): Promise<void> {
    const look = async () => {
      const sizes = await this.ask<number[]>("isr");
      return sizes.every((size) => size === 2) ? undefined : `in sync: ${sizes.join()}`;
    };
    return until("both replicas of every partition are in sync", look, 90_000);
  }

  /** Sends `line`, and expects a report of more than 100 acknowledged operations and no faults. */
  async expectWell(line: string): Promise<void> {
    const { done, faults } = await this.ask(line);
    console.log(`${line}: ${done} acknowledged`);
    expect({ faults, hasWorked: done > 100 }).toEqual({ faults: [], hasWorked: true });
  }

  kill(): void {
    this.child.kill("SIGKILL");
    this.child.stdin.end();
  }

  private async ready(): Promise<this> {
    await this.answer();
    return this;
  }

  private async answer<Answer>(): Promise<Answer> {
    const line = await this.lines.next();
    if (line.done) throw new Error(`the witness has ended: ${this.errors}`);
    return JSON.parse(line.value) as Answer;
  }
}
