/** Shows what an operator sees when Pulumi asks for the confirmation, in a terminal of 80 by 24. */
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { getCheckoutDir } from "../../lab/layout";
import type { PulumiStack } from "../../lab/pulumi";
import { TerminalRun } from "../../lab/terminal";

const SCREENS_DIR = join(getCheckoutDir(), ".lab/screens");

export interface Confirmation {
  /** The screen, with the lines that Pulumi or the terminal has broken joined again. */
  readonly text: string;
  /** The lines of the diff that mark a property as added, removed or changed. */
  readonly changes: readonly string[];
}

/**
 * Runs the command up to its question, and answers no.
 * @param name under which the screen is saved in `.lab/screens/`, for a person to look at
 */
export async function declineConfirmation(
  stack: PulumiStack,
  command: "up" | "destroy",
  name: string,
): Promise<Confirmation> {
  const run = new TerminalRun(stack, [command], { columns: 80, rows: 24 });
  try {
    await run.waitForScreen(/^ {2}details$|^error:/m);
    const { screen, text } = run;
    mkdirSync(SCREENS_DIR, { recursive: true });
    writeFileSync(join(SCREENS_DIR, `${name}.txt`), `${screen}\n`);
    expect(screen).toContain("> no");
    run.type("d");
    await run.waitForScreen(/^> details$/m);
    run.type("\r");
    await run.waitForScreen(/^> no$/m);
    const [, details = ""] = run.fullOutput.split(/\? details$/m);
    run.type("\r");
    await run.done;
    const changes = details.split("\n").filter((line) => /^ +[-+~] (?!pulumi|zookeeper:)/.test(line));
    return {
      text: text.replace(/ +$/gm, "").replace(/\n {8,}(?![-+~ ])/g, " "),
      changes: changes.map((line) => line.trim().replace(/ +:/, ":")),
    };
  } finally {
    run.end();
  }
}
