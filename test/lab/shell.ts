/** Runs programs on this machine for the lab and captures their output. */
import { spawn } from "node:child_process";

export interface Output {
  readonly code: number;
  readonly stdout: string;
  readonly stderr: string;
}

/** Runs a program and returns its exit code and output, even if it fails. */
export function runAndCapture(argv: readonly string[], input = ""): Promise<Output> {
  const [program = "", ...args] = argv;
  return new Promise((resolve, reject) => {
    const child = spawn(program, args, { stdio: ["pipe", "pipe", "pipe"] });
    const out: Buffer[] = [];
    const err: Buffer[] = [];
    child.stdout.on("data", (chunk: Buffer) => out.push(chunk));
    child.stderr.on("data", (chunk: Buffer) => err.push(chunk));
    child.on("error", reject);
    child.stdin.on("error", () => undefined); // Ignore EPIPE if the program exits before reading its input; the exit code reports failures.
    child.stdin.end(input);
    child.on("close", (code, signal) =>
      resolve({
        code: code ?? (signal ? 137 : 1),
        stdout: Buffer.concat(out).toString(),
        stderr: Buffer.concat(err).toString(),
      }),
    );
  });
}

/**
 * Runs a program that must succeed.
 * @returns its standard output
 */
export async function runOrThrow(argv: readonly string[], input = ""): Promise<string> {
  const output = await runAndCapture(argv, input);
  if (output.code === 0) return output.stdout;
  throw new Error(
    `${argv.join(" ")} ended with exit code ${output.code}: ${output.stderr.trim() || output.stdout}`,
  );
}
