/**
 * Sends scripts to one read shell (`read-shell.ts`), with as few round trips and bytes as possible:
 * - The commands of one tick are written together at its end, or later if the shell is still starting.
 * - A script's text is sent only once. The shell keeps it in a variable, to which later commands refer.
 */
import { setImmediate } from "node:timers/promises";
import { quote } from "../../engine/commands";
import type { HostLock } from "./exec-context";
import { renderMarkedRead, type ReadScript } from "./marked-command";
import type { RemoteProgram } from "./program";
import { reportRequest } from "./requests";

export class CommandOutbox {
  private readonly unsent: { readonly scriptName: string; readonly text: string }[] = [];
  private readonly variablesByScript = new Map<string, string>();
  private hasSentCommands = false;
  private isClosed = false;

  /**
   * @param shell resolves once the shell has started
   * @param mark separates the results in the shell's output
   */
  constructor(
    private readonly hostName: string,
    private readonly shell: Promise<RemoteProgram>,
    private readonly mark: string,
  ) {}

  add(script: ReadScript & { readonly name: string }, hostLock: HostLock | undefined): void {
    this.unsent.push({ scriptName: script.name, text: this.render(script, hostLock) });
    const isFirstOfTick = this.unsent.length === 1;
    // Sending fails only if the shell does not start, and the owner of the shell handles that error.
    if (isFirstOfTick) this.sendAfterTick().catch(() => undefined);
  }

  /** Nothing more is sent, because the shell has ended. */
  close(): void {
    this.isClosed = true;
  }

  private render(script: ReadScript, hostLock: HostLock | undefined): string {
    const { text } = script;
    const existingVariable = this.variablesByScript.get(text);
    const variable = existingVariable ?? `pulumi_zookeeper_script_${this.variablesByScript.size}`;
    const definition = existingVariable ? "" : `${variable}=${quote(text)}\n`;
    const command = renderMarkedRead(script, { variable, mark: this.mark, hostLock });
    // Quoting may throw, so the script counts as sent only now.
    this.variablesByScript.set(text, variable);
    return definition + command;
  }

  private async sendAfterTick(): Promise<void> {
    const [program] = await Promise.all([this.shell, setImmediate()]);
    if (this.isClosed) return;
    const commands = this.unsent.splice(0);
    const scriptNames = commands.map(({ scriptName }) => scriptName);
    reportRequest(this.hostName, scriptNames, { opensSession: !this.hasSentCommands });
    this.hasSentCommands = true;
    program.write(commands.map(({ text }) => text).join(""));
  }
}
