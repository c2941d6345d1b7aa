/** Starts a program on a host in an SSH channel of its own: under the host lock, through sudo, and inside a frame (`frame.ts`). */
import { buildCommandLine } from "../../engine/commands";
import type { Deadline } from "../deadline";
import type { ExecContext } from "./exec-context";
import { frameProgram, type FramedCommand } from "./frame";
import { RemoteProgram } from "./program";
import type { StartedCommand } from "./sudo-password";

interface ProgramWithDeadline {
  readonly program: RemoteProgram;
  /** Has limited the start, and should also limit the rest of the call. */
  readonly deadline: Deadline;
}

/**
 * Starts a program whose input the caller streams.
 * @param createDeadline is called once the connection is open, because connecting has a time limit of its own
 */
export function startProgram(
  context: ExecContext,
  argv: readonly string[],
  createDeadline: () => Deadline,
): Promise<ProgramWithDeadline> {
  const framed = frameProgram(argv, { kind: "streamed" }, context.hostLock?.args);
  return startFramedProgram(context, framed, createDeadline);
}

/** Like {@link startProgram}, but for a command that already has its frame. Sends the command's input if that is fixed. */
export async function startFramedProgram(
  { connection, sudo, sudoPassword, hostLock }: ExecContext,
  framed: FramedCommand,
  createDeadline: () => Deadline,
): Promise<ProgramWithDeadline> {
  await hostLock?.acquire();
  const link = await connection.open();

  const startCommandLine = async (commandLine: string): Promise<StartedCommand> => {
    const deadline = createDeadline();
    // sudo would leave root in the login's home, from which Java and Python load code.
    const safeCommandLine = sudo ? `cd / && ${commandLine}` : commandLine;
    const programChannel = await link.startCommand(safeCommandLine, framed.description, deadline);
    return { ...programChannel, deadline };
  };
  const started = sudoPassword
    ? await sudoPassword.start(framed.argv, startCommandLine)
    : await startCommandLine(buildCommandLine(framed.argv, sudo));

  const program = new RemoteProgram(started, framed, { login: connection, link });
  const { input } = framed;
  if (input.kind === "fixed" && input.data.length > 0) program.write(input.data);
  return { program, deadline: started.deadline };
}
