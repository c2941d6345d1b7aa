/** Rewords advice for `pulumi up --plan`, because Pulumi refuses a saved plan once a part of it has been applied. */
import { hasFlag, type EngineCommand } from "../lifecycle/partial-update";
import { findEngineProcess } from "./engine-process";

/** Read at the start, because the last message may follow the engine's death. */
const ENGINE_COMMAND: EngineCommand = { argv: findEngineProcess()?.argv ?? [], env: process.env };

/** Many messages spell the advice out, so it is reworded where it is printed. */
export function adviseWithoutSavedPlan(text: string, command = ENGINE_COMMAND): string {
  if (!hasFlag(command, "plan")) return text;
  return text.replace(
    /\bthe same command(?: again)?|\bpulumi up again|(?<=Repeating )the command/g,
    "pulumi up without --plan",
  );
}
