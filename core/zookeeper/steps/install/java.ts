/**
 * Finds the version of a host's Java, and tests `jvm.flags` with it. A JVM refuses to start with an unknown flag, and
 * Java 17 has dropped many flags of Java 8. Flags that would allocate memory, open a port or write a file are not
 * tested.
 */
import type { Host } from "../../../host/contract";
import { defineScript } from "../../../host/script";
import type { EnsembleArgs } from "../../config/args";

export interface JavaFacts {
  /** The version, such as `17.0.15`, and its major number (8 for 1.8). Absent if there is no Java on the PATH. */
  readonly java?: { readonly version: string; readonly major: number };
  /** The error message with which this Java rejected the flags. */
  readonly refusedFlags?: string;
  /** The error message of a Java that does not start at all. */
  readonly javaError?: string;
}

export const inspectJavaScript = defineScript<{ service: string; args: readonly string[] }>(
  __dirname,
  "scripts/inspect-java.sh",
).returning((output): JavaFacts => {
  const java = readJavaVersion(output.stdout);
  return java ? { java, refusedFlags: output.first("refused") } : { javaError: output.first("failed") };
});

export async function inspectJava(
  host: Host,
  { jvm: { flags }, service }: Pick<EnsembleArgs, "jvm" | "service">,
): Promise<JavaFacts> {
  // Split the flags at spaces, as the shell does with the single string that zkServer.sh passes.
  const words = flags
    .flatMap((flag) => flag.split(/\s+/))
    .filter((word) => word !== "" && !FLAGS_WITH_SIDE_EFFECTS.test(word));
  return host.query(inspectJavaScript, { service, args: words }, { timeoutMs: 20_000 });
}

const FLAGS_WITH_SIDE_EFFECTS =
  /^(-D|-X(ms|mx|mn|log|share)|-(javaagent|agentlib|agentpath):|@|-XX:(StartFlightRecording|Flags=|VMOptionsFile=|ArchiveClassesAtExit=|\+(AlwaysPreTouch|UseLargePages)))/;

/** Parses the output of `java -version`. The major version of `1.8.0_352` is 8; that of `17.0.15` is 17. */
export function readJavaVersion(text: string): JavaFacts["java"] {
  const version = /version "([^"]+)"/.exec(text)?.[1];
  if (version === undefined) return undefined;
  const [first, second] = version.split(/[._-]/);
  return { version, major: Number(first === "1" ? second : first) };
}
