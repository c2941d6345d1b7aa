/**
 * A shell that waits on a host for scripts: see {@link Host.warmUp}. A script then takes one round trip, and neither a
 * login shell nor sudo has to start.
 */
import { CommandFailed } from "../../engine/errors";
import type { RunResult } from "../contract";
import { newMark } from "../output";
import { formatCommand, quote } from "../quote";
import { ENTER } from "./frame";
import type { Starter, Turn } from "./program";
import { Resident } from "./resident";

export class WaitingShell extends Resident {
  protected override readonly answerMs = 30_000;
  /** Whether it was started, and runs no script. */
  isFree = false;

  constructor(private readonly starter: Starter) {
    super(starter, "exec sh", "export SHLVL=1");
  }

  /** Like {@link Host.run} without options. */
  async run(argv: readonly string[], turn?: Turn): Promise<RunResult> {
    this.isFree = false;
    await turn?.taken();
    const mark = newMark();
    const enter = turn ? `enter() {${ENTER}}\nenter ${turn.args.map(quote).join(" ")}` : "";
    // If only a part of this text arrives, it is not a complete command.
    const request = `{
      said=$({ ${enter}\n${argv.map(quote).join(" ")} 9>&-; exit $?; } 2>&1 >&3 3>&- </dev/null)
      printf '${mark}%s${mark}%s${mark}' "$?" "$said"
    } 3>&1\n`;
    let received = Buffer.alloc(0);
    const [stdout = "", exit, stderr = ""] = await this.ask(Buffer.from(request), (chunk) => {
      received = Buffer.concat([received, chunk]);
      const parts = received.toString("utf8").split(mark);
      return parts.length === 4 ? parts : undefined;
    });
    this.isFree = true;
    const code = Number(exit);
    if (code === 0) return { code, stdout, stderr };
    const output = stderr.trim() || stdout;
    throw new CommandFailed(this.starter.connection.name, formatCommand(argv), { code, output });
  }
}
