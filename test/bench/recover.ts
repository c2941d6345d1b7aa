/**
 * `npm run bench -- recover`: the time from the start of `pulumi-zookeeper recover` to a client's next acknowledged write,
 * against a `pulumi up` without changes.
 *
 * The operator's machine is lost twice: after the pin, which `recover` releases, and after the commit was journaled,
 * which it finishes.
 */
import { Command } from "commander";
import { MigrationError } from "../../core/engine/errors";
import { startBlockedUp } from "../e2e/cutover/blocked-up";
import { parseCount, withLiveStack } from "./live-stack";
import { printAimVerdict } from "./measurements";

interface Options {
  readonly znodes: number;
  readonly verbose?: boolean;
}

const MAX_RATIO = 1;

export function createRecoverCommand(): Command {
  return new Command("recover")
    .description("recover until a client writes again, against a pulumi up without changes")
    .option("--znodes <count>", "znodes in the old ensemble", parseCount, 300_000)
    .option("--verbose", "prints the output of the commands")
    .action(benchRecover);
}

function benchRecover(options: Options): Promise<void> {
  return withLiveStack(
    { ...options, rehearses: false },
    async ({ stack, setActive, timeUp, startSteadyClient }) => {
      const timeRecovery = async (step: string) => {
        const stopClient = await startSteadyClient();
        const { run, waitUntilBlocked } = startBlockedUp(stack, step);
        await waitUntilBlocked().finally(() => run.loseMachine());
        const startedAt = Date.now();
        const { code, stdout, stderr } = await stack.runCli(["recover"]);
        if (options.verbose) console.log(stdout, stderr);
        if (code !== 0)
          throw new MigrationError("bench-recover-failed", `recover has failed:\n${stdout}${stderr}`);
        const { resumedAt } = await stopClient();
        await stack.run(["cancel", "--yes"]);
        return (resumedAt - startedAt) / 1000;
      };
      await timeUp("source");
      const idleUp = await timeUp("source");
      setActive("target");
      const [release, finish] = [await timeRecovery("pinned"), await timeRecovery("journaled")];
      const rows = {
        "up without changes": idleUp,
        "releasing the pin": release,
        "finishing the commit": finish,
      };
      for (const [label, seconds] of Object.entries(rows))
        console.log(`${label.padEnd(20)} ${seconds.toFixed(1)} s`);
      if (!printAimVerdict("recover to up", Math.max(release, finish) / idleUp, MAX_RATIO))
        process.exitCode = 1;
    },
  );
}
