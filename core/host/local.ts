/** Runs a user's command on the machine that runs Pulumi, in the same way as on a host. */
import { spawn } from "node:child_process";
import type { Readable } from "node:stream";
import type { RunResult } from "./contract";
import { MarkedStream, newMark } from "./output";
import { READS_COMMAND, userCommand } from "./user-command";

/** Resolves with any exit code. 124 means that the command took too long. */
export function runLocally(text: string, seconds: number, args: readonly string[] = []): Promise<RunResult> {
  const mark = newMark();
  const [program, ...shellArgs] = READS_COMMAND;
  // The command gets its own session, so that a timeout can stop all of its children.
  const child = spawn(program, shellArgs, { stdio: "pipe", detached: true });
  child.stdin.on("error", () => {});
  child.stdin.end(userCommand(text, { mark, seconds, args }));
  return new Promise((resolve, reject) => {
    let code: number | undefined;
    const stdout = new Output(child.stdout, mark, observe);
    const stderr = new Output(child.stderr, mark, observe);
    child.on("error", reject);
    child.on("exit", (exit) => {
      code = exit ?? 1;
      // A shell that was killed prints no end mark.
      if (exit === null) finish();
      else observe();
    });
    child.on("close", finish);

    // A server that the command started may keep the output open. So we only wait for the command itself to end.
    function observe(): void {
      if (code !== undefined && stdout.ended && stderr.ended) finish();
    }
    function finish(): void {
      child.stdout.destroy();
      child.stderr.destroy();
      resolve({ code: code ?? 1, stdout: stdout.text(), stderr: stderr.text() });
    }
  });
}

class Output {
  private readonly chunks: Buffer[] = [];
  private readonly marked: MarkedStream;

  constructor(stream: Readable, mark: string, atEnd: () => void) {
    this.marked = new MarkedStream(mark, (chunk) => this.chunks.push(chunk));
    this.marked.atEnd = atEnd;
    stream.on("data", (chunk: Buffer) => this.marked.push(chunk));
  }

  get ended(): boolean {
    return this.marked.ended;
  }

  text(): string {
    this.marked.finish();
    return Buffer.concat(this.chunks).toString("utf8");
  }
}
