/** Notices that a server has exited during its start, which the start command often does not, and finds out why. */
import { defineScript } from "../../host/script";
import type { Server } from "./ensemble";
import { readServerLog, type ServerLog } from "./server-log";

/**
 * The host is not asked before this time has passed. Most starts are over by then, and writes may be paused for them.
 */
const CHECK_INTERVAL_MS = 1_000;
const MAX_SHOWN_LINES = 3;
/** Matches `java.io.IOException: …`, also after `Caused by: ` or `Exception in thread "main" `. */
const EXCEPTION_LINE = /^(Caused by: |Exception in thread ".*" )?([\w$]+\.)+[\w$]*(Exception|Error)\b/;

/** The processes of a server that is starting, as its host shows them. */
interface StartProcesses {
  readonly running: readonly { readonly pid: string; readonly user: string; readonly logDir: string }[];
  readonly exitedPids: readonly string[];
  /** Those that have exited, and that systemd is about to restart. */
  readonly restartingPids: readonly string[];
  readonly hasUnitFailed: boolean;
}

export const observeStartScript = defineScript<{ dataDir: string; systemdUnit?: string }>(
  __dirname,
  "scripts/observe-start.sh",
).returning((output): StartProcesses => ({
  running: output.all("running").map((line) => {
    const [pid = "", user = "", ...logDir] = line.split(" ");
    return { pid, user, logDir: logDir.join(" ") };
  }),
  exitedPids: output.all("exited"),
  restartingPids: output.all("restarting"),
  hasUnitFailed: output.has("failed"),
}));

/** Watches one start of a server. `start-attempt.ts` asks it while it waits for the server to answer. */
export class StartWatch {
  /** Every process of this start so far, whether it still runs or has exited. */
  private readonly seenPids = new Set<string>();
  private checkedAt = performance.now();
  /** Where the server logs. For a server that this package did not install, only its running process shows that. */
  private log: ServerLog;

  constructor(private readonly server: Server) {
    const { managed, getCommands } = server.ensemble;
    const { systemdUnit } = getCommands(server.name);
    this.log = { user: managed?.runAs, logDir: managed?.logDir, systemdUnit };
  }

  /**
   * Whether the server is known to have exited. It is not enough that no process runs, because a supervisor may take
   * its time. Asks the host at most once a second.
   */
  async hasExited(): Promise<boolean> {
    if (performance.now() - this.checkedAt < CHECK_INTERVAL_MS) return false;
    const { name, host, ensemble } = this.server;
    const { systemdUnit, isSupervised } = ensemble.getCommands(name);
    const processes = await host.query(observeStartScript, { dataDir: ensemble.dataDir, systemdUnit });
    this.checkedAt = performance.now();
    this.recordProcesses(processes, systemdUnit);
    if (processes.running.length > 0) return false;
    // No process runs, so all that were seen have exited.
    // A supervisor may have launched the first process while the server was still disabled, and will try again.
    const toleratedExits = isSupervised || systemdUnit !== undefined ? 1 : 0;
    return processes.hasUnitFailed || this.seenPids.size > toleratedExits;
  }

  /** Quotes the last exceptions in the server's log, or else its last lines. Returns an empty text if it has no log. */
  async quoteLog(): Promise<string> {
    const lines = (await readServerLog(this.server.host, this.log)).split("\n").filter(Boolean);
    const exceptions = [...new Set(lines.filter((line) => EXCEPTION_LINE.test(line)))];
    const shown = (exceptions.length > 0 ? exceptions : lines).slice(-MAX_SHOWN_LINES);
    return shown.length === 0 ? "" : `\nFrom the end of its log:\n  ${shown.join("\n  ")}`;
  }

  /** Adds the processes to {@link seenPids}, and learns from a running one where the server logs. */
  private recordProcesses(
    { running, exitedPids, restartingPids }: StartProcesses,
    systemdUnit: string | undefined,
  ): void {
    const { managed } = this.server.ensemble;
    for (const pid of exitedPids) this.seenPids.add(pid);
    // The unit that we install restarts a server for ever and never fails, so its restarts must count as exits. Those
    // of another unit do not: its main process may be a wrapper around the JVM, and one exit would count twice.
    if (managed) for (const pid of restartingPids) this.seenPids.add(pid);
    for (const { pid, user, logDir } of running) {
      this.seenPids.add(pid);
      if (!managed && user && logDir) this.log = { user, logDir, systemdUnit };
    }
  }
}
