/** Downloads the jars of any published ZooKeeper from a Maven repository, as its release has them in lib/. */
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { run } from "./steps.mjs";

/** In every release since 3.5, but not dependencies of its library. Their versions are in ZooKeeper's parent POM. */
const BESIDE_THE_LIBRARY = [
  "commons-cli:commons-cli",
  "org.eclipse.jetty:jetty-servlet",
  "com.fasterxml.jackson.core:jackson-databind",
  "jline:jline",
];
/** Since 3.6. */
const FOR_METRICS_AND_SNAPSHOTS = ["io.dropwizard.metrics:metrics-core", "org.xerial.snappy:snappy-java"];
/** Not every release's metrics provider is in the repositories. The versions below also work with other releases. */
const PROMETHEUS = "org.apache.zookeeper:zookeeper-prometheus-metrics";
/** Dependencies of old log4j versions that were never published. */
const NEVER_PUBLISHED = ["com.sun.jdmk:jmxtools", "com.sun.jmx:jmxri", "javax.jms:jms", "javax.mail:mail"];

/** @returns the folder of the jars, below `work` */
export async function jarsOf(version, work) {
  const project = join(work, "jars");
  mkdirSync(project);
  return fetchJars(project, pomOf(version), `ZooKeeper ${version}`);
}

/** The jars of these `GROUP:ARTIFACT:VERSION`, with all that they need. @returns their folder, below `project` */
export function jarsOfArtifacts(artifacts, project, title) {
  return fetchJars(project, pomWith(artifacts), title);
}

async function fetchJars(project, pom, title) {
  writeFileSync(join(project, "pom.xml"), pom);
  const goal = ["dependency:copy-dependencies", "-DincludeScope=runtime", "-DoutputDirectory=lib"];
  // Leave out native TLS for five platforms. Java's own TLS is enough.
  const without = "-DexcludeArtifactIds=netty-tcnative-boringssl-static,netty-tcnative-classes";
  await run("mvn", ["--batch-mode", "--no-transfer-progress", "--strict-checksums", ...goal, without], {
    title: `fetching the jars of ${title}`,
    cwd: project,
    // Maven ends before Java's optimizing compiler pays off.
    env: { ...process.env, MAVEN_OPTS: `-XX:TieredStopAtLevel=1 ${process.env.MAVEN_OPTS ?? ""}` },
    remedy: "Is there such a version? It needs a Maven repository: see ~/.m2/settings.xml.",
  });
  return join(project, "lib");
}

/** 3.8 and newer log with logback, older ones with log4j. */
export const logsByLogback = (version) => minorOf(version) >= 8;

function pomOf(version) {
  const minor = minorOf(version);
  const wanted = [`org.apache.zookeeper:zookeeper:${version}`];
  if (minor >= 5) wanted.push(...BESIDE_THE_LIBRARY);
  if (minor >= 6) wanted.push(...FOR_METRICS_AND_SNAPSHOTS);
  if (minor === 6 || minor === 7) {
    wanted.push("org.slf4j:slf4j-reload4j:1.7.36", "ch.qos.reload4j:reload4j:1.2.19", `${PROMETHEUS}:3.6.3`);
  }
  if (logsByLogback(version)) wanted.push("ch.qos.logback:logback-classic");
  if (minor === 8) wanted.push(`${PROMETHEUS}:3.8.3`);
  if (minor >= 9) wanted.push(`${PROMETHEUS}:3.9.4`);
  const parent = `<parent>${coordinate(`org.apache.zookeeper:parent:${version}`)}<relativePath/></parent>`;
  return pomWith(wanted, minor >= 5 ? parent : "");
}

function pomWith(wanted, parent = "") {
  return `<project xmlns="http://maven.apache.org/POM/4.0.0"><modelVersion>4.0.0</modelVersion>
${parent}
<groupId>local</groupId><artifactId>jars</artifactId><version>1</version><packaging>pom</packaging>
<dependencies>${wanted.map(dependency).join("\n")}</dependencies></project>\n`;
}

function dependency(text) {
  const exclusions = NEVER_PUBLISHED.map((one) => `<exclusion>${coordinate(one)}</exclusion>`).join("");
  // The parent POM may have this dependency only for ZooKeeper's own tests.
  return `<dependency>${coordinate(text)}<scope>compile</scope><exclusions>${exclusions}</exclusions></dependency>`;
}

function coordinate(text) {
  const [group, artifact, version] = text.split(":");
  const number = version ? `<version>${version}</version>` : "";
  return `<groupId>${group}</groupId><artifactId>${artifact}</artifactId>${number}`;
}

const minorOf = (version) => Number(version.split(".")[1]);
