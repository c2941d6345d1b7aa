/**
 * Finds the version of a host's Java, and tests `jvm.flags` with it. A JVM refuses to start with an unknown flag, and
 * Java 17 has dropped many flags of Java 8. Flags that would allocate memory, open a port or write a file are not
 * tested.
 */
import { posix } from "node:path";
import { readOnce } from "../../../engine/observation";
import type { Host } from "../../../host/contract";
import { defineScript } from "../../../host/script";
import { parseRisks, type Risk } from "../../../host/trusted-path";
import { VettedPrograms } from "../../../host/vetted-programs";
import type { EnsembleArgs } from "../../config/args";
import { listJvmLogFiles, listUnmergedFlags } from "../../config/jvm-flags";

export interface JavaFacts {
  /** The version, such as `17.0.15`, and its major number (8 for 1.8). Absent if there is no Java. */
  readonly java?: { readonly version: string; readonly major: number };
  /** The directory of that Java, if only a login shell finds it. java.env must then name it. */
  readonly profileJavaHome?: string;
  /** The directories outside `logDir` that the flags log to, but the servers' user cannot write to. */
  readonly unwritableLogDirectories?: readonly string[];
  /** The error message with which this Java rejected the flags. */
  readonly refusedFlags?: string;
  /** The error message of a Java that does not start at all. */
  readonly javaError?: string;
  /** Why root may not run that Java or the release. Set only if root is the servers' user. */
  readonly rootRisks?: readonly Risk[];
}

export const inspectJavaScript = defineScript<{
  service: string;
  javaHome?: string;
  user: string;
  installDir: string;
  logDirectories: string;
  triedVersion?: string;
  args: readonly string[];
}>(__dirname, "scripts/inspect-java.sh").returning((output): JavaFacts => {
  if (output.has("risk")) return { rootRisks: parseRisks(output.all("risk")) };
  const java = readJavaVersion(output.stdout);
  if (!java) return { javaError: output.first("failed") };
  return {
    java,
    profileJavaHome: output.first("profileHome"),
    refusedFlags: output.first("refused"),
    unwritableLogDirectories: output.all("unwritable"),
  };
});

export async function inspectJava(host: Host, args: EnsembleArgs): Promise<JavaFacts> {
  const flags = listUnmergedFlags(args.jvm.flags);
  const directories = new Set(listJvmLogFiles(args).elsewhere.map((file) => posix.dirname(file)));
  const params = {
    service: args.service,
    javaHome: args.jvm.javaHome,
    user: args.runAs,
    installDir: args.installDir,
    logDirectories: [...directories].join(" "),
    // Unlike the user's own -Xlog, this one writes no file. Java 8 rejects both.
    args: flags
      .map((flag) => (flag.startsWith("-Xlog:") ? "-Xlog:disable" : flag))
      .filter((flag) => !FLAGS_WITH_SIDE_EFFECTS.test(flag)),
  };
  // The script's option `isShared` would not do, because `triedVersion` changes with the first answer.
  return readOnce(JSON.stringify(["java", host.name, host.address, params]), host, async () => {
    const triedVersion = triedVersions.get(host, params);
    const options = { ownChannel: true, timeoutMs: 60_000 };
    const facts = await host.query(inspectJavaScript, { ...params, triedVersion }, options);
    if (facts.java && facts.refusedFlags === undefined) triedVersions.add(host, facts.java.version, params);
    return facts;
  });
}

const triedVersions = new VettedPrograms();

/**
 * The flags that are left out of the test: system properties, the heap size and its pre-allocation, class data sharing,
 * agents, flight recording, and files with further flags (`@file`, `-XX:Flags=`, `-XX:VMOptionsFile=`).
 */
const FLAGS_WITH_SIDE_EFFECTS =
  /^(-D|-X(ms|mx|mn|share)|-(javaagent|agentlib|agentpath):|@|-XX:(StartFlightRecording|Flags=|VMOptionsFile=|ArchiveClassesAtExit=|\+(AlwaysPreTouch|UseLargePages)))/;

/** Parses the output of `java -version`. The major version of `1.8.0_352` is 8; that of `17.0.15` is 17. */
export function readJavaVersion(text: string): JavaFacts["java"] {
  const version = /version "([^"]+)"/.exec(text)?.[1];
  if (version === undefined) return undefined;
  const [first, second] = version.split(/[._-]/);
  return { version, major: Number(first === "1" ? second : first) };
}
