/**
 * Finds the version of a host's Java, and tries `jvm.flags` with it. A JVM does not start with a flag that it does not
 * know, and Java 17 does not know many flags of Java 8. Flags that would take memory, open a port or write a file are
 * left out.
 */
import type { Host } from "../../../host/contract";
import type { EnsembleArgs } from "../../config/args";

export interface JavaFacts {
  /** `17.0.15`, and its major number (8 for 1.8). Absent if there is no Java on the PATH. */
  readonly java?: { readonly version: string; readonly major: number };
  /** The error message of this Java for the flags. */
  readonly refusedFlags?: string;
  /** The error message of a Java that does not start at all. */
  readonly javaError?: string;
}

export async function lookAtJava(
  host: Host,
  { jvm: { flags }, service }: Pick<EnsembleArgs, "jvm" | "service">,
): Promise<JavaFacts> {
  // zkServer.sh passes the flags as one string, which the shell splits at spaces.
  const words = flags.flatMap((flag) => flag.split(/\s+/)).filter((word) => word !== "" && !DOES.test(word));
  const { stdout } = await host.script(LOOK, [service, ...words], { timeoutMs: 20_000 });
  const java = readJavaVersion(stdout);
  return java
    ? { java, refusedFlags: /^refused=(.*)/m.exec(stdout)?.[1] }
    : { javaError: /^failed=(.*)/m.exec(stdout)?.[1] };
}

const DOES =
  /^(-D|-X(ms|mx|mn|log|share)|-(javaagent|agentlib|agentpath):|@|-XX:(StartFlightRecording|Flags=|VMOptionsFile=|ArchiveClassesAtExit=|\+(AlwaysPreTouch|UseLargePages)))/;

/**
 * $1 service, then flags. zkEnv.sh prefers JAVA_HOME to the PATH, and a unit has neither from a login. Starts a second JVM
 * only if the first one refuses its flags.
 */
const LOOK = `
[ "$1" != systemd ] || { unset JAVA_HOME; PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin; }
shift
java=\${JAVA_HOME:+$JAVA_HOME/bin/}java
command -v "$java" >/dev/null || { [ "$java" = java ] || echo "failed=JAVA_HOME has no $java"; exit 0; }
say() { echo "$said" | grep -v '^Picked up ' | sed -n "/./{s/^/$1=/p;q}"; }
if ! said=$("$java" "$@" -version 2>&1); then
  say refused
  said=$("$java" -version 2>&1) || say failed
fi
echo "$said" | grep ' version "' || true`;

/** `openjdk version "1.8.0_352"` → 8; `openjdk version "17.0.15" 2025-04-15` → 17. */
export function readJavaVersion(text: string): JavaFacts["java"] {
  const version = /version "([^"]+)"/.exec(text)?.[1];
  if (version === undefined) return undefined;
  const [first, second] = version.split(/[._-]/);
  return { version, major: Number(first === "1" ? second : first) };
}
