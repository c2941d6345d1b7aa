/** Scripts whose text is written in a test, for tests of the transport itself. */
import type { Host, RunOptions, RunResult, Script } from "../../core/host/contract";

/** The script's parameters are "$1", "$2", …, and its result is the raw output. */
export function createInlineScript(
  text: string,
  { runsUserCommand = false } = {},
): Script<readonly string[], RunResult> {
  return {
    name: "inline.sh",
    runsUserCommand,
    render: (args) => ({ text, args }),
    parse: (result) => result,
  };
}

export function execInlineScript(
  host: Host,
  text: string,
  args: readonly string[] = [],
  options?: RunOptions,
): Promise<RunResult> {
  return host.exec(createInlineScript(text), args, options);
}
