/** Shows what a polling step is waiting for, without repeating the same line on every poll. */
export class ProgressLog {
  private lastLine = "";

  constructor(private readonly log: (line: string) => void) {}

  /** Logs the line, unless it is empty or the same as the last one. */
  show(line: string): void {
    if (line === "" || line === this.lastLine) return;
    this.lastLine = line;
    this.log(line);
  }
}
