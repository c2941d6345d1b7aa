/** Compares the rendered configuration files with golden files, and tests how the arguments change them. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { renderConfigFiles } from "../../../core/zookeeper/config/config-files";
import type { EnsembleInput } from "../inputs";
import { buildEnsembleArgs } from "./samples";

const readGoldenFile = (name: string) => readFileSync(join(__dirname, "golden", name), "utf8");

function renderFilesByName(change: Partial<EnsembleInput>, javaMajor = 17): Map<string, string> {
  return new Map(
    renderConfigFiles(buildEnsembleArgs(change), "zk-new2", { javaMajor }).map(({ path, content }) => [
      path.split("/").pop()!,
      content,
    ]),
  );
}

test.each([
  ["zoo.cfg", 17, "zoo.cfg"],
  ["log4j.properties", 17, "log4j.properties"],
  ["java.env", 8, "java-8.env"],
  ["java.env", 11, "java-17.env"],
  ["java.env", 17, "java-17.env"],
])("%s on Java %i is %s", (file, java, name) => {
  expect(renderFilesByName({}, java).get(file)).toBe(readGoldenFile(name));
});

describe("the flags of the published ClickHouse procedure", () => {
  const PUBLISHED =
    "-Xms4096m -Xmx5120m  -XX:+PrintGCDetails -XX:+PrintGCDateStamps -Xloggc:/var/log/zookeeper/out/gc.log " +
    "-XX:+UseGCLogFileRotation -XX:NumberOfGCLogFiles=5 -XX:GCLogFileSize=20M $JVMFLAGS";

  test.each([8, 17])("replace the heap and the GC log on Java %i", (java) => {
    const jvm = { initialHeap: "1g", maxHeap: "1g", flags: [PUBLISHED] };
    expect(renderFilesByName({ jvm }, java).get("java.env")).toBe(
      readGoldenFile(`java-${java}.env`).replace("/gc.log", "/out/gc.log"),
    );
  });

  test("set the heap that the checks use", () => {
    expect(buildEnsembleArgs({ jvm: { flags: [PUBLISHED, "-Xmx9g"] } }).jvm.maxHeap).toBe("9g");
  });
});

test.each([
  [8, "-XX:+PrintGCDetails", true],
  [8, "-Xloggc:/logs/own.log", false],
  [17, "-Xlog:safepoint:file=/logs/own.log", true],
  [17, "-Xlog:safepoint,gc*:file=/logs/own.log", false],
])("on Java %i, %s is passed once, and the default GC log is kept: %s", (java, flag, isKept) => {
  const env = renderFilesByName({ jvm: { flags: [flag] } }, java).get("java.env")!;
  expect([env.split(flag).length - 1, env.includes("/zookeeper/gc.log")]).toEqual([1, isKept]);
});

test("java.env names jvm.javaHome, or else the Java of a login shell", () => {
  const findJavaHome = (javaHome?: string) =>
    renderConfigFiles(buildEnsembleArgs({ jvm: { javaHome } }), "zk-new2", {
      javaMajor: 17,
      profileJavaHome: "/profile",
    })
      .map(({ content }) => /^export JAVA_HOME='?([\w/]+)/m.exec(content)?.[1])
      .join("");
  expect([findJavaHome("/jdk"), findJavaHome()]).toEqual(["/jdk", "/profile"]);
});

test("only a server that looks up 0.0.0.0 as it starts waits less for DNS", () => {
  const hasShortDnsTimeout = (change: Partial<EnsembleInput>) =>
    renderFilesByName(change).get("java.env")?.includes("timeout:1");
  expect(
    [{ version: "3.8.4" }, { version: "3.8.4", metrics: false as const }, {}].map(hasShortDnsTimeout),
  ).toEqual([true, false, false]);
});

/**
 * ZKDatabase must log at INFO whatever level the user sets, because verifying a move reads the loaded tree digest from
 * the log.
 */
test.each(["WARN", "ERROR"] as const)(
  "at level %s, a server still logs which tree it has loaded",
  (level) => {
    const quiet = { log4j: { level } };
    expect(renderFilesByName(quiet).get("log4j.properties")).toMatch(
      /^log4j\.logger\.\S+\.ZKDatabase=INFO$/m,
    );
    expect(renderFilesByName({ ...quiet, version: "3.8.4" }).get("logback.xml")).toMatch(
      /ZKDatabase" level="INFO"/,
    );
  },
);

test("3.8 and newer use logback", () => {
  const listFileNames = (version: string) => [...renderFilesByName({ version }).keys()];
  expect(listFileNames("3.7.2")).toEqual([
    "zoo.cfg",
    "java.env",
    "log4j.properties",
    "myid",
    "PulumiMetricsProvider.class",
  ]);
  expect(listFileNames("3.8.0")).toEqual([
    "zoo.cfg",
    "java.env",
    "logback.xml",
    "myid",
    "PulumiMetricsProvider.class",
  ]);
  expect(renderFilesByName({ version: "3.9.4" }).get("logback.xml")).toBe(readGoldenFile("logback.xml"));
});

test("each file has the expected path, mode and owner", () => {
  const conf = "/opt/zookeeper/apache-zookeeper-3.7.1-bin/conf";
  expect(
    renderConfigFiles(buildEnsembleArgs(), "zk-new2", { javaMajor: 17 }).map(({ path, mode, owner }) => [
      path,
      mode,
      owner,
    ]),
  ).toEqual([
    [`${conf}/zoo.cfg`, "0644", "zookeeper:"],
    [`${conf}/java.env`, "0644", "zookeeper:"],
    [`${conf}/log4j.properties`, "0644", "zookeeper:"],
    ["/opt/zookeeper/data/myid", "0640", "zookeeper:"],
    [`${conf}/PulumiMetricsProvider.class`, "0644", "zookeeper:"],
  ]);
});

test("myid holds the server's given id, or else its position among the hosts", () => {
  expect(renderFilesByName({}).get("myid")).toBe("2\n");
  expect(renderFilesByName({ myIds: { "zk-new2": 42 } }).get("myid")).toBe("42\n");
});

test("the user's zoo.cfg entries override the defaults", () => {
  const text = renderFilesByName({ zooCfg: { maxClientCnxns: "60", "quorum.cnxTimeoutMs": "5000" } }).get(
    "zoo.cfg",
  )!;
  expect(text.match(/^maxClientCnxns=.*$/gm)).toEqual(["maxClientCnxns=60"]);
  expect(text).toContain("quorum.cnxTimeoutMs=5000\n");
});

test("renders disabled metrics, an IPv6 address, a systemd unit and a flag that contains a quote", () => {
  expect(renderFilesByName({ metrics: false }).get("zoo.cfg")).not.toMatch(/Prometheus|httpPort/);
  const six = { zk1: { connection: { host: "fd00::1" } }, "zk-new2": { connection: { host: "fd00::2" } } };
  expect(renderFilesByName({ hosts: six }).get("zoo.cfg")).toMatch(/^server\.\d=\[fd00::1\]:3181:4181$/m);
  expect(renderFilesByName({ service: "systemd" }).get("zookeeper.service")).toContain(
    "ExecStart=/usr/bin/env bash /opt/zookeeper/apache-zookeeper-3.7.1-bin/bin/zkServer.sh start-foreground\n",
  );
  const flags = ["-Da=it's $(touch /pwned)"];
  expect(renderFilesByName({ jvm: { flags } }).get("java.env")).toContain(" -Da=it'\\''s $(touch /pwned) ");
});

test("the unit waits for the disks of all four directories", () => {
  const directories = { installDir: "/srv/zk", dataDir: "/a/zk", dataLogDir: "/b/zk", logDir: "/c/zk" };
  expect(renderFilesByName({ service: "systemd", ...directories }).get("zookeeper.service")).toContain(
    "\nRequiresMountsFor=/srv/zk /a/zk /b/zk /c/zk\n",
  );
});
