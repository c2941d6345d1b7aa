/** A fake host that runs some of the real scripts in this machine's shell. */
import { spawnSync } from "node:child_process";
import { basename } from "node:path";
import { CommandFailed } from "../../core/engine/errors";
import { FakeHost } from "./fake-host";

/**
 * @param scripts the file names of the scripts that may run. Any other needs a fake, because some scripts use absolute
 * paths such as /var/lib/pulumi-zookeeper.
 * @param prelude shell text at the start of each script, for example a function that replaces a program
 */
export function createShellHost(name: string, scripts: readonly string[], prelude = ""): FakeHost {
  const host = new FakeHost(name);
  host.fallback = (script, params, { accept = [0], stdin }) => {
    if (!scripts.includes(basename(script.name)))
      throw new Error(
        `${name} may not run ${script.name}: name it in createShellHost, or fake it with host.on(…)`,
      );
    const { text, args } = script.render(params);
    const argv = ["-c", `${prelude}\n${text}`, "sh", ...args];
    const { status, stdout, stderr } = spawnSync("sh", argv, { encoding: "utf8", input: stdin });
    const code = status ?? 128;
    if (accept !== "any" && !accept.includes(code))
      throw new CommandFailed(name, script.name, { code, output: stderr.trim() || stdout });
    return script.parse({ code, stdout, stderr });
  };
  return host;
}
