/**
 * Runs the Pulumi CLI in a terminal, as a person would see it. `script` provides a terminal of the given size, and
 * xterm's own emulator keeps the screen.
 */
import { spawn, type ChildProcess } from "node:child_process";
import { SerializeAddon } from "@xterm/addon-serialize";
import { Terminal } from "@xterm/headless";
import { getCheckoutDir } from "./layout";
import { killProcessSession } from "./processes";
import { getStackOption, type PulumiStack } from "./pulumi";
import { pollUntil } from "./wait";

export interface Size {
  readonly columns: number;
  readonly rows: number;
}

export class TerminalRun {
  readonly done: Promise<number>;
  private readonly terminal: Terminal;
  private readonly html = new SerializeAddon();
  private readonly child: ChildProcess;

  /** @param args the CLI's arguments, none of which may contain a space */
  constructor(stack: PulumiStack, args: readonly string[], { columns, rows }: Size) {
    this.terminal = new Terminal({ cols: columns, rows, scrollback: 10_000, allowProposedApi: true });
    this.terminal.loadAddon(this.html);
    const command = `stty cols ${columns} rows ${rows}; exec pulumi ${[...args, ...getStackOption(args)].join(" ")}`;
    this.child = spawn("script", ["--quiet", "--return", "--flush", "--command", command, "/dev/null"], {
      cwd: getCheckoutDir(),
      // PULUMI_DEBUG_COMMANDS lets tests record a run's events and replay them in another terminal.
      env: {
        ...process.env,
        ...stack.env,
        TERM: "xterm-256color",
        PULUMI_DEBUG_COMMANDS: "true",
      },
      detached: true,
      stdio: ["pipe", "pipe", "inherit"],
    });
    this.child.stdout?.on("data", (bytes: Buffer) => this.terminal.write(bytes));
    // Forward the emulator's replies, because Pulumi queries the cursor position and would wait five seconds for an
    // answer.
    this.terminal.onData((answer) => this.child.stdin?.write(answer));
    this.done = new Promise((resolve, reject) => {
      this.child.on("error", reject);
      this.child.on("close", (code) => this.terminal.write("", () => resolve(code ?? 1)));
    });
  }

  /** What is on the screen now. */
  get screen(): string {
    return this.lines(this.terminal.buffer.active.baseY);
  }

  /** The text on the screen, with soft-wrapped lines joined again. */
  get text(): string {
    const { active } = this.terminal.buffer;
    const rows = Array.from({ length: active.length - active.baseY }, (_, index) =>
      active.getLine(active.baseY + index),
    );
    return rows.map((row) => `${row?.isWrapped ? "" : "\n"}${row?.translateToString() ?? ""}`).join("");
  }

  /** The screen and its scrollback. */
  get fullOutput(): string {
    return this.lines(0);
  }

  /** The screen with its colours. */
  get asHtml(): string {
    return this.html.serializeAsHTML({ scrollback: 0, includeGlobalBackground: true });
  }

  /** Waits until the text on the screen matches `pattern`. */
  waitForScreen(pattern: RegExp, timeoutMs = 300_000): Promise<void> {
    return pollUntil(
      `the terminal shows ${String(pattern)}`,
      async () => (pattern.test(this.screen) ? undefined : this.screen),
      timeoutMs,
    );
  }

  /** Types the keys. */
  type(keys: string): void {
    this.child.stdin?.write(keys);
  }

  /** Types ^C. */
  interrupt(): void {
    this.type("\x03");
  }

  end(): void {
    if (this.child.pid !== undefined) killProcessSession(this.child.pid);
  }

  private lines(from: number): string {
    const { active } = this.terminal.buffer;
    const lines = Array.from({ length: active.length - from }, (_, index) =>
      (active.getLine(from + index)?.translateToString(true) ?? "").trimEnd(),
    );
    return lines.join("\n").trimEnd();
  }
}
