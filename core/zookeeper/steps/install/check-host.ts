/** Checks what `preflight.ts` has observed on one host against the requirements for installing ZooKeeper. Contacts no host. */
import { shell } from "../../../engine/commands";
import { defineProblem, type Problem } from "../../../engine/errors";
import { advise, repair } from "../../../engine/remedy";
import type { Listener } from "../../../host/sockets";
import { untrustedProgramProblem } from "../../../host/trusted-path";
import { findDirectoriesInRelease, type EnsembleArgs } from "../../config/args";
import { MAIN_CLASS } from "../../discovery/process";
import { isManagedServer, listRequiredPorts } from "./other-servers";
import type { ObservedHost } from "./preflight";

/** Free disk space for the release and some snapshots and logs. With less, the installation would fail later anyway. */
const MIN_FREE_DISK_KIB = 1024 * 1024;

/** With a larger clock offset, the times in the journal and in the servers' logs can no longer be compared. */
const CLOCK_TOLERANCE_MS = 30_000;

export function checkHost(args: EnsembleArgs, name: string, seen: ObservedHost): Problem[] {
  // The remaining checks are skipped, because other users see less: the programs in sbin are not on their PATH.
  if (!seen.isRoot) return [needsRootProblem(name)];
  if (seen.otherVersion !== undefined) {
    // The directories and ports are not checked, because that version's server may be what uses them.
    return [
      ...checkSystem(args, name, seen),
      ...checkJava(name, seen),
      otherVersionProblem(name, seen.otherVersion),
      ...checkJvmFlags(args, name, seen),
      ...checkDataOwner(args, name, seen),
      ...checkDiskSpace(name, seen),
      ...checkMemory(args, name, seen),
      ...checkClock(name, seen),
    ];
  }
  // If another ZooKeeper uses this host, report only that: the remaining checks would advise changing its files, unit
  // and ports.
  const occupied = checkNoOtherZooKeeperRuns(args, name, seen);
  if (occupied.length > 0) return occupied;
  return [
    ...checkSystem(args, name, seen),
    ...checkJava(name, seen),
    ...checkJvmFlags(args, name, seen),
    ...checkDataOwner(args, name, seen),
    ...checkDirectories(args, seen),
    ...checkPortsFree(args, name, seen),
    ...checkDiskSpace(name, seen),
    ...checkMemory(args, name, seen),
    ...checkClock(name, seen),
  ];
}

function checkDirectories(args: EnsembleArgs, { directoryProblems = [] }: ObservedHost): readonly Problem[] {
  // `check-preflight.ts` has already refused a directory that lies inside the release.
  return findDirectoriesInRelease(args).length > 0 ? [] : directoryProblems;
}

function checkNoOtherZooKeeperRuns(
  args: EnsembleArgs,
  name: string,
  { otherServer, pidsSharingData = [] }: ObservedHost,
): Problem[] {
  const problems = otherServer ? [hostServesAnotherProblem(name, args.clientPort, otherServer)] : [];
  for (const pid of pidsSharingData) if (pid !== otherServer?.pid) problems.push(dataInUseProblem(name, pid));
  return problems;
}

function checkSystem(args: EnsembleArgs, name: string, seen: ObservedHost): Problem[] {
  const problems: Problem[] = [];
  if (seen.missingTools.length > 0) {
    problems.push({
      where: name,
      code: "install-tools-missing",
      message: `the host has no ${seen.missingTools.join(", ")}.`,
      fix: "Install coreutils, tar and util-linux.",
    });
  }
  if (args.service === "systemd" && seen.runsSystemd === false) {
    problems.push({
      where: name,
      code: "systemd-missing",
      message: "service is systemd, but the host does not run systemd.",
      fix: "Set service: zkServer, and arrange for the servers to start after a reboot.",
    });
  }
  if (args.service === "systemd" && seen.otherUnit !== undefined) {
    problems.push({
      where: name,
      code: "unit-name-taken",
      message: `there is another zookeeper.service, ${seen.otherUnit}, which the installation would replace.`,
      fix: "Set service: zkServer, or use another host. Only if no server runs from that unit, it may be disabled and renamed instead.",
    });
  }
  return problems;
}

function checkJava(name: string, seen: ObservedHost): Problem[] {
  const problems: Problem[] = [];
  if (seen.rootRisks) {
    const alternative = "Or set runAs to a user other than root.";
    problems.push(
      untrustedProgramProblem(name, { subject: "the server", risks: seen.rootRisks, alternative }),
    );
  } else if (seen.javaError !== undefined) {
    problems.push({
      where: name,
      code: "java-broken",
      message: `Java does not start: ${seen.javaError}.`,
      fix: "Make `java -version` work for the servers' user on this host (check the SSH login's JAVA_HOME and JAVA_TOOL_OPTIONS), or set jvm.javaHome to a Java that every user may run.",
    });
  } else if (!seen.java) {
    problems.push({
      where: name,
      code: "java-missing",
      found: "no java on the PATH or in /etc/profile",
      expected: "a Java 8, 11 or 17 runtime",
      fix:
        "Set jvm.javaHome to its directory, or install one, for example openjdk-17-jre-headless. If a resource of the same stack does that, put it into the " +
        "ensemble's dependsOn, as examples/new-machines does, or apply it first with pulumi up --target.",
    });
  } else if (seen.java.major < 8) {
    problems.push({
      where: name,
      code: "java-too-old",
      found: `Java ${seen.java.version}`,
      expected: "Java 8 or newer",
      fix: "Install one. If the host has several, choose it with jvm.javaHome.",
    });
  }
  return problems;
}

function checkJvmFlags(args: EnsembleArgs, name: string, seen: ObservedHost): Problem[] {
  const problems: Problem[] = [];
  if (seen.java && seen.refusedFlags !== undefined) {
    problems.push({
      where: name,
      code: "jvm-flags-refused",
      message: `Java ${seen.java.version} does not start with jvm.flags: ${seen.refusedFlags}.`,
      fix: "Remove that flag from jvm.flags. Garbage collection is already logged without any flags.",
    });
  }
  for (const directory of seen.unwritableLogDirectories ?? []) {
    problems.push({
      where: name,
      code: "jvm-log-directory-unwritable",
      message: `jvm.flags names a log in "${directory}", which is not an absolute directory that ${args.runAs} can write to.`,
      fix: `Name a file below ${args.logDir}, where the directory is created for you. Or create that directory for ${args.runAs}.`,
    });
  }
  return problems;
}

function checkDataOwner(args: EnsembleArgs, name: string, seen: ObservedHost): Problem[] {
  const problems: Problem[] = [];
  for (const [path, owner] of seen.foreignFiles) {
    const versionDir = path.replace(/(\/version-2)\/.*/, "$1");
    problems.push({
      code: "old-data-owner-differs",
      message: `this older data belongs to ${owner}, but the server runs and reads it as ${args.runAs}.`,
      fix: `Choose other directories. Or, if no other server uses this data, run \`${shell`chown -R ${args.runAs}: ${versionDir}`}\`.`,
      where: `${name}:${path}`,
    });
  }
  return problems;
}

function checkPortsFree(args: EnsembleArgs, name: string, seen: ObservedHost): Problem[] {
  const problems: Problem[] = [];
  for (const [argument, port] of listRequiredPorts(args)) {
    const listener = seen.listeners.get(port);
    if (listener && !isManagedServer(args, listener, seen.installation?.versions)) {
      problems.push({
        where: name,
        code: "port-taken",
        message: `port ${port} is taken by ${formatListener(listener)}, but the new ZooKeeper server needs it as its ${argument}.`,
        fix: listener.args.some((arg) => MAIN_CLASS.test(arg))
          ? `Choose another ${argument}. That process is a ZooKeeper server, so leave it running.`
          : `Stop that process or choose another ${argument}.`,
      });
    }
  }
  return problems;
}

function checkDiskSpace(name: string, seen: ObservedHost): Problem[] {
  const problems: Problem[] = [];
  for (const [dir, free] of seen.freeKiB) {
    if (free < MIN_FREE_DISK_KIB) {
      problems.push({
        code: "install-disk-full",
        message:
          `there are only ${Math.floor(free / 1024)} MiB free. ` +
          `Installing ZooKeeper needs at least ${MIN_FREE_DISK_KIB / 1024} MiB.`,
        ...advise`${repair([name], "Free some space")}, or choose another directory.`,
        where: `${name}:${dir}`,
      });
    }
  }
  return problems;
}

function checkMemory(args: EnsembleArgs, name: string, seen: ObservedHost): Problem[] {
  const isHeapTooLarge = seen.memoryKiB < parseHeapKiB(args.jvm.maxHeap);
  if (!isHeapTooLarge) return [];
  return [
    {
      where: name,
      code: "heap-too-large",
      message: `the host has ${Math.floor(seen.memoryKiB / 1024)} MiB of memory, which is too little for a ZooKeeper with jvm.maxHeap ${args.jvm.maxHeap}.`,
      fix: "Set jvm: { initialHeap: …, maxHeap: … } to less, or take a larger host. -Xms and -Xmx in jvm.flags take precedence.",
    },
  ];
}

function checkClock(name: string, seen: ObservedHost): Problem[] {
  const isClockOff = Math.abs(seen.clockOffsetMs) > CLOCK_TOLERANCE_MS;
  if (!isClockOff) return [];
  return [
    {
      where: name,
      code: "clock-offset",
      message:
        `this host's clock is ${Math.round(Math.abs(seen.clockOffsetMs) / 1000)} s away from that of the machine that runs Pulumi. ` +
        `They must agree within ${CLOCK_TOLERANCE_MS / 1000} s.`,
      fix: "Synchronize both clocks, for example with chrony, and run the same command again.",
    },
  ];
}

/** Converts a JVM heap size to KiB: `5120m` → 5242880. */
export function parseHeapKiB(heap: string): number {
  const unit = { k: 1, m: 2 ** 10, g: 2 ** 20 }[heap.slice(-1).toLowerCase()] ?? NaN;
  return parseInt(heap) * unit;
}

/** Formats a process as `pid 77 (java)`. */
function formatListener({ pid, args }: Listener): string {
  return `pid ${pid} (${args[0]?.split("/").pop() ?? "?"})`;
}

const hostServesAnotherProblem = defineProblem(
  "host-serves-another-ensemble",
  (name: string, port: number, { pid, znodes }: NonNullable<ObservedHost["otherServer"]>) => ({
    where: name,
    message: `another ZooKeeper runs on port ${port} (pid ${pid}${znodes === undefined ? "" : `, ${znodes} znodes`}), so the new ensemble cannot be installed on this host with that port.`,
    fix:
      "Leave that server running, because clients may use it. If the sides are swapped, exchange source (the old hosts) and target (the new hosts). " +
      "Otherwise choose another host, or other ports and directories, for the target.",
  }),
);

const dataInUseProblem = defineProblem("data-directory-in-use", (name: string, pid: number) => ({
  where: name,
  message: `a running ZooKeeper (pid ${pid}) keeps its data in dataDir or dataLogDir. An existing ensemble cannot be adopted.`,
  fix: "Leave that server and its files as they are. Choose other directories or hosts, and migrate the data to them.",
}));

const needsRootProblem = defineProblem("install-needs-root", (name: string) => ({
  where: name,
  host: { name },
  message: "the SSH login is not root. Installing ZooKeeper needs root, or a user with sudo.",
  fix: `Set hosts.${name}.sudo: true, or connection.user. In a stack's configuration, ssh: { sudo: true } is for all hosts.`,
}));

const otherVersionProblem = defineProblem("other-version-installed", (name: string, version: string) => ({
  where: name,
  message:
    `ZooKeeper ${version} is installed with this dataDir. ` +
    "An ensemble that was installed in another way cannot be adopted.",
  fix: "Leave that server and its files as they are. Choose other directories or hosts, and migrate the data to them.",
}));
