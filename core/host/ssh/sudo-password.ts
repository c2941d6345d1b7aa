/**
 * Starts programs through a sudo that may ask for a password.
 *
 * The password travels on standard input, and only in answer to sudo's prompt. If it were sent in advance, a sudo that
 * does not ask would leave it for the program, which might write it into a file.
 */
import { defineProblem, HostUnreachable, LoginFailed } from "../../engine/errors";
import type { Connection } from "../contract";
import type { Deadline } from "../deadline";
import { createOutputMark } from "../output";
import { buildCommandLine } from "../quote";
import type { ProgramChannel } from "./link";
import type { SshChannel } from "./transport";

export interface StartedCommand extends ProgramChannel {
  readonly deadline: Deadline;
  /** What has already been read from standard error. */
  readonly earlyStderr?: Buffer;
}

/** One for each login in this process, so that a rejected password is never sent again. */
const passwords = new Map<string, SudoPassword>();

/** Returns undefined if the connection has no `sudoPassword`. */
export function findSudoPassword(name: string, connection: Connection): SudoPassword | undefined {
  const { host, port, user = "root", sudoPassword } = connection;
  if (sudoPassword === undefined) return undefined;
  const key = JSON.stringify([name, host, port, user, sudoPassword]);
  if (!passwords.has(key)) passwords.set(key, new SudoPassword(name, user, sudoPassword));
  return passwords.get(key);
}

export class SudoPassword {
  private verdict: "unknown" | "accepted" | "rejected" = "unknown";
  private lastAttempt: Promise<unknown> = Promise.resolve();

  constructor(
    private readonly name: string,
    private readonly user: string,
    private readonly password: string,
  ) {}

  /**
   * Resolves once sudo has started `argv`, or has ended for another reason than the password.
   * @param startCommand starts a command line through the login shell
   */
  start(
    argv: readonly string[],
    startCommand: (commandLine: string) => Promise<StartedCommand>,
  ): Promise<StartedCommand> {
    const attempt = async () => {
      if (this.verdict === "rejected") throw this.createRejectedError();
      const mark = createOutputMark();
      // The mark of the start is printed in two parts, because sudo quotes the command when it refuses it.
      const announced = ["sh", "-c", 'printf "%s-started" "$1" >&2; shift; exec "$@"', "sh", mark, ...argv];
      const sudo = ["sudo", "-S", "-p", `${mark}-prompt\n`, "--", ...announced];
      return this.authenticate(await startCommand(buildCommandLine(sudo, false)), mark);
    };
    if (this.verdict === "accepted") return attempt();
    // Concurrent attempts with a wrong password would lock the account at once.
    const queued = this.lastAttempt.then(attempt);
    this.lastAttempt = queued.catch(() => undefined);
    return queued;
  }

  private async authenticate(started: StartedCommand, mark: string): Promise<StartedCommand> {
    const { channel, deadline } = started;
    try {
      const earlyStderr = await deadline.race(this.answerPrompt(channel, mark), () =>
        this.createSilentError(),
      );
      return { ...started, earlyStderr };
    } catch (error) {
      channel.resume().close();
      started.free();
      throw error;
    }
  }

  /** @returns standard error so far. The stream is left paused. */
  private answerPrompt(channel: SshChannel, mark: string): Promise<Buffer> {
    return new Promise((resolve, reject) => {
      let stderr = Buffer.alloc(0);
      let hasAnswered = false;
      const finish = () => {
        channel.stderr.off("data", onData).pause();
        resolve(stderr);
      };
      const onData = (chunk: Buffer) => {
        stderr = Buffer.concat([stderr, chunk]);
        const text = stderr.toString("latin1");
        const prompts = text.split(`${mark}-prompt`).length - 1;
        if (text.includes(`${mark}-started`)) {
          this.verdict = "accepted";
          finish();
        } else if (prompts > 1 || (hasAnswered && text.includes("incorrect password attempt"))) {
          this.verdict = "rejected";
          reject(this.createRejectedError());
        } else if (prompts === 1 && !hasAnswered) {
          hasAnswered = true;
          // sudo reads one line, and would leave any others for the program.
          channel.write(`${this.password.split("\n", 1).join()}\n`);
        }
      };
      channel.on("error", () => {});
      channel.stderr.on("data", onData).once("end", () => resolve(stderr));
    });
  }

  private createRejectedError(): LoginFailed {
    return new LoginFailed(this.name, sudoPasswordRejectedProblem(this.name, this.user));
  }

  private createSilentError(): HostUnreachable {
    return new HostUnreachable(this.name, {
      code: "sudo-not-answering",
      reason: "sudo has neither started a command nor refused it in time",
      fix: `Try \`sudo sh -c id\` there as ${this.user}, and check the load on the host.`,
    });
  }
}

const sudoPasswordRejectedProblem = defineProblem(
  "sudo-password-rejected",
  (where: string, user: string) => ({
    where,
    found: `that sudo rejects the password of ${user}, or asks for a second factor`,
    expected: "the password that sudo asks for",
    fix: "Correct sudoPassword, in a stack's configuration with `pulumi config set --secret sudoPassword`.",
  }),
);
