/** Deliberate bugs that the tests must catch. `npm run mutants` inserts them one at a time; see `mutants.ts`. */
export interface Mutant {
  readonly name: string;
  /** The source file to change, relative to the checkout. */
  readonly file: string;
  /** Must occur exactly once in `file`. */
  readonly text: string;
  /** Replaces `text`. The result must still pass the type check. */
  readonly instead: string;
  /** The unit or contract test file in which an expectation must fail, relative to the checkout. */
  readonly caughtBy: string;
  /** With `--lab`, the chaos explorer must find this bug too. Leave it out if only a few crash points show the bug. */
  readonly foundByExplorer?: true;
}

const MODEL_TESTS = "test/unit/model/kills.test.ts";

export const MUTANTS: readonly Mutant[] = [
  {
    name: "kept and ended sessions are swapped",
    file: "core/zookeeper/live/kept-sessions.ts",
    text: "named.has(session) !== keepsOthers",
    instead: "named.has(session) === keepsOthers",
    caughtBy: "test/unit/zookeeper/live/kept-sessions.test.ts",
  },
  {
    name: "finalizing ignores forwarded clients",
    file: "core/migration/finalize/finalize.ts",
    text: "checkNobodyForwarded((await forwardedClients(context)) ?? [])",
    instead: "checkNobodyForwarded([])",
    caughtBy: "test/unit/migration/finalize.test.ts",
  },
  {
    name: "the passwords of the source and the target are not compared",
    file: "core/zookeeper/security/compare.ts",
    text: "([user, password]) => known.get(user) !== password",
    instead: "([user]) => !known.has(user)",
    caughtBy: "test/unit/zookeeper/compare-security.test.ts",
  },
  {
    name: "Pegasus's envs are read only after an OK on standard output",
    file: "core/consumers/pegasus/read/envs.ts",
    text: 'body.replace(/^OK$/gm, "").split(/^(?=\\{)/m)',
    instead: "body.split(/^OK$/m).slice(1)",
    caughtBy: "test/unit/pegasus/shell.test.ts",
  },
  {
    name: "Pegasus's tables are not recorded again after a meta has come back",
    file: "core/consumers/pegasus/steps/record-tables-again.ts",
    text: "root === undefined || !hasMetaRunSinceFence(context)",
    instead: "root === undefined || root.length > 0",
    caughtBy: "test/contract/pegasus-metadata.test.ts",
  },
  {
    name: "the packaged Java class has a broken header",
    file: "core/zookeeper/security/quorum-login-class.ts",
    text: '"yv66vg',
    instead: '"AAAAAA',
    caughtBy: "test/contract/quorum-login-class.test.ts",
  },
  {
    name: "resuming trusts the journal: what was begun counts as done, and nobody looks",
    file: "core/engine/journal.ts",
    text: "      if (step) begun.set(entry.step, step);\n      results.delete(entry.step);",
    instead: "      if (step) begun.set(entry.step, step);\n      results.set(entry.step, {});",
    caughtBy: MODEL_TESTS,
    foundByExplorer: true,
  },
  {
    name: "a step is written done before it is carried out",
    file: "core/engine/execute.ts",
    text: "    const applied = before.done ?",
    instead:
      '    await journal.write([{ event: "done", step: step.id, found: "planned" }]);\n' +
      "    const applied = before.done ?",
    caughtBy: MODEL_TESTS,
  },
  {
    name: "a move that was killed is forgotten, and planned anew",
    file: "core/migration/history.ts",
    text: "const unfinished = lastMove?.outcome === undefined ? lastMove : undefined;",
    instead: "const unfinished = undefined as typeof lastMove;",
    caughtBy: MODEL_TESTS,
    foundByExplorer: true,
  },
  {
    name: "a fence is skipped: the source's servers count as stopped, and serve on",
    file: "core/zookeeper/service/stop.ts",
    text: "  if (kill && isAhead(context)) return NOT_YET;",
    instead: '  if (disable) return { done: true, found: "stopped" };',
    caughtBy: MODEL_TESTS,
    foundByExplorer: true,
  },
];
