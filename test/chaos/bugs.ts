/** The bugs that `mutants.ts` inserts. Each replaces a text that occurs exactly once in a file. */
export interface Mutant {
  readonly name: string;
  readonly file: string;
  readonly text: string;
  readonly instead: string;
  /** Only a kill at a few points shows it, so a sample of kills on a lab may miss it. The model tests try all. */
  readonly escapesSamples?: true;
}

export const MUTANTS: readonly Mutant[] = [
  {
    name: "resuming trusts the journal: what was begun counts as done, and nobody looks",
    file: "core/engine/journal.ts",
    text: "      if (step) begun.set(entry.step, step);\n      results.delete(entry.step);",
    instead: "      if (step) begun.set(entry.step, step);\n      results.set(entry.step, {});",
  },
  {
    name: "a step is written done before it is carried out",
    escapesSamples: true,
    file: "core/engine/execute.ts",
    text: "    const applied = before.done ?",
    instead:
      '    await journal.write([{ event: "done", step: step.id, found: "planned" }]);\n' +
      "    const applied = before.done ?",
  },
  {
    name: "a move that was killed is forgotten, and planned anew",
    file: "core/migration/history.ts",
    text: "const unfinished = lastMove?.outcome === undefined ? lastMove : undefined;",
    instead: "const unfinished = undefined as typeof lastMove;",
  },
  {
    name: "a fence is skipped: the source's servers count as stopped, and serve on",
    file: "core/zookeeper/service/stop.ts",
    text: "  if (kill && isAhead(context)) return NOT_YET;",
    instead: '  if (disable) return { done: true, found: "stopped" };',
  },
];
