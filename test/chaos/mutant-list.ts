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
  /** Runs only the tests of that file whose name contains this text. */
  readonly title?: string;
  /** With `--lab`, the chaos explorer must find this bug too. Leave it out if only a few crash points show the bug. */
  readonly foundByExplorer?: true;
}

const MODEL_TESTS = "test/unit/model/kills.test.ts";
const FENCE_TESTS = "test/contract/fence.test.ts";
const RULE_TESTS = "test/unit/model/cutover-rules.test.ts";

/** Each of these removes one of the safety rules in docs/internals/cutover.md. */
const CUTOVER_MUTANTS: readonly Mutant[] = [
  {
    name: "rule 1: a log is read before its server has stopped",
    file: "core/zookeeper/server/fence/freeze.sh",
    text: "until has_stopped; do",
    instead: "until true; do",
    caughtBy: FENCE_TESTS,
  },
  {
    name: "rule 2: servers whose logs were not read are pinned too",
    file: "core/zookeeper/steps/cutover/cutover.ts",
    text: "fence.pin([...drained.keys()])",
    instead: "fence.pin(fence.names)",
    caughtBy: RULE_TESTS,
  },
  {
    name: "rule 3: a pin is accepted after the lease has expired",
    file: "core/zookeeper/server/fence/pin.sh",
    text: 'has_time_left || refuse "the lease has expired"',
    instead: "",
    caughtBy: FENCE_TESTS,
  },
  {
    name: "rule 3: a pin is accepted although the server has run since the freeze",
    file: "core/zookeeper/server/fence/pin.sh",
    text: 'refuse "its transaction log has changed since it was read"',
    instead: "true",
    caughtBy: FENCE_TESTS,
  },
  {
    name: "rule 4: a pin leaves the quorum and election ports open",
    file: "core/zookeeper/server/fence/fence.ts",
    text: "members.flatMap(({ ports }) => ports)",
    instead: "[endpoint.port + 1]",
    caughtBy: FENCE_TESTS,
  },
  {
    name: "rule 4: a pin does not survive a reboot",
    file: "core/zookeeper/server/fence/pin.sh",
    text: "save_state pinned",
    instead: 'sh "$fence/enable"; save_state pinned',
    caughtBy: FENCE_TESTS,
  },
  {
    name: "rule 5: the target opens after a minority is pinned",
    file: "core/zookeeper/steps/fence/ensemble-fence.ts",
    text: 'this.requireEnough("pinned", await this.run(drained, pinServer))',
    instead: "(await this.run(drained, pinServer)).results",
    caughtBy: RULE_TESTS,
  },
  {
    name: "rule 6: a message of any attempt is accepted",
    file: "core/zookeeper/server/fence/fence.sh",
    text: '[ "$current_attempt" = "${1:-$current_attempt}" ] && ',
    instead: "",
    caughtBy: FENCE_TESTS,
  },
  {
    name: "rule 7: an interrupted commit is undone",
    file: "core/zookeeper/steps/cutover/commit.ts",
    text: "pointOfNoReturn: true,",
    instead: "",
    caughtBy: RULE_TESTS,
  },
  {
    name: "rule 8: sessions are ended on the target before the commit",
    file: "core/zookeeper/steps/cutover/cutover.ts",
    text: "  const pinnedAt = ",
    instead: "  await relay.endSessions(() => false);\n  const pinnedAt = ",
    caughtBy: RULE_TESTS,
  },
  {
    name: "rule 9: a voter in a later epoch is drained",
    file: "core/zookeeper/steps/cutover/cutover.ts",
    text: "files.epoch !== expected",
    instead: "files.epoch === undefined",
    caughtBy: RULE_TESTS,
  },
  {
    name: "rule 10: the target keeps a tail that an election has dropped",
    file: "core/zookeeper/relay/relay.ts",
    text: "getEpoch(next) > getEpoch(lastSubmitted)",
    instead: "getEpoch(next) < 0n",
    caughtBy: RULE_TESTS,
  },
  {
    name: "rule 11: a majority is a fence in spite of weights",
    file: "core/zookeeper/server/fence/fence.ts",
    text: "/^(group|weight)",
    instead: "/^(none)",
    caughtBy: RULE_TESTS,
  },
  {
    name: "rule 11: a majority is a fence in spite of read-only mode",
    file: "core/zookeeper/server/fence/fence.ts",
    text: "isEnabled(flags,",
    instead: "flags.size < 0 && isEnabled(flags,",
    caughtBy: FENCE_TESTS,
  },
];

export const MUTANTS: readonly Mutant[] = [
  ...CUTOVER_MUTANTS,
  {
    name: "steps do not get the traits of their plan, and count observers as voters",
    file: "core/zookeeper/steps/definition/define-step.ts",
    text: "applySourceTraits(context.runtime, context.sourceTraits)",
    instead: "applySourceTraits(context.runtime, undefined)",
    caughtBy: "test/unit/model/observers.test.ts",
  },
  {
    name: "only the steps of unreachable hosts are deferred",
    file: "core/engine/execute.ts",
    text: "maxBroken = Infinity",
    instead: "maxBroken = 0",
    caughtBy: "test/unit/engine/quorum.test.ts",
    title: "on a reachable host",
  },
  {
    name: "a rollback first repairs the target's servers",
    file: "core/migration/prepare/broken-hosts.ts",
    text: "!omitted.includes(host)",
    instead: "!omitted.slice(0, 0).includes(host)",
    caughtBy: "test/unit/model/broken-hosts.test.ts",
    title: "returned broken",
  },
  {
    name: "a failed change of the target blocks the rollback",
    file: "core/resources/ensemble.ts",
    text: 'news["activeSide"] === "source" &&',
    instead: 'news["activeSide"] === "source" && olds["incomplete"] !== true &&',
    caughtBy: "test/unit/resources/ensemble.test.ts",
    title: "a rollback postpones",
  },
  {
    name: "a hung member counts as serving",
    file: "core/zookeeper/steps/install/observe.ts",
    text: '{ ...state, mode: "hung" }',
    instead: "{ ...state }",
    caughtBy: "test/unit/model/broken-hosts.test.ts",
    title: "a hung member is restarted",
  },
  {
    name: "deferred work does not inherit the traits of its move",
    file: "core/migration/session/session.ts",
    text: "findRecordedTraits(runs)",
    instead: "findRecordedTraits([])",
    caughtBy: "test/unit/model/observers.test.ts",
  },
  {
    name: "the drained transactions are not replayed",
    file: "core/zookeeper/steps/cutover/cutover.ts",
    text: "relay.replayTail(transactions)",
    instead: "relay.replayTail(transactions.slice(0, 0))",
    caughtBy: RULE_TESTS,
  },
  {
    name: "kept and ended sessions are swapped",
    file: "core/zookeeper/steps/cutover/keep-sessions.ts",
    text: "!ended.has(session) && (keepsOthers || kept.has(session))",
    instead: "ended.has(session) || !(keepsOthers || kept.has(session))",
    caughtBy: "test/unit/zookeeper/steps/kept-sessions.test.ts",
  },
  {
    name: "finalizing ignores forwarded clients",
    file: "core/migration/prepare/finalize.ts",
    text: "checkNoForwardedClients((await listForwardedClients(context)) ?? [])",
    instead: "checkNoForwardedClients([])",
    caughtBy: "test/unit/migration/finalize.test.ts",
  },
  {
    name: "the passwords of the source and the target are not compared",
    file: "core/migration/preflight/compare-security.ts",
    text: "([user, password]) => known.get(user) !== password",
    instead: "([user]) => !known.has(user)",
    caughtBy: "test/unit/migration/compare-security.test.ts",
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
    name: "a move by snapshot ignores the logs of the other frozen voters",
    file: "core/zookeeper/steps/fence/fenced-logs.ts",
    text: "zxid > lastZxid &&",
    instead: "zxid > lastZxid + 1000n &&",
    caughtBy: "test/unit/zookeeper/steps/tail.test.ts",
  },
  {
    name: "the bodies of a transaction and its echo are not compared",
    file: "core/zookeeper/relay/txn-applier.ts",
    text: " || !replayed.body.equals(txn.body)",
    instead: "",
    caughtBy: "test/unit/zookeeper/relay/relay.test.ts",
  },
  {
    name: "a leader that is behind the relay is accepted",
    file: "core/zookeeper/relay/log-tailer.ts",
    text: "if (!leader || this.isAheadOfLeader(leader)) return",
    instead: "if (!leader || (this.last < 0n && this.isAheadOfLeader(leader))) return",
    caughtBy: "test/unit/zookeeper/relay/log-tailer.test.ts",
  },
  {
    name: "a snapshot in place of the end of an epoch is not seen as a gap",
    file: "core/zookeeper/protocol/files/zxid-order.ts",
    text: "(next === undefined || zxid < next)",
    instead: "next === undefined",
    caughtBy: "test/unit/zookeeper/steps/log-gaps.test.ts",
  },
  {
    name: "the tail continues a log that was cut back since staging",
    file: "core/zookeeper/steps/tail/copy-log-tail.ts",
    text: "if (found !== after) throw",
    instead: "if (found === undefined) throw",
    caughtBy: "test/unit/zookeeper/steps/copy-log-tail.test.ts",
  },
  {
    name: "the merge keeps a znode that the logs have deleted",
    file: "core/zookeeper/protocol/files/merge-snapshot.ts",
    text: "if (changed === null || isCreated(changed)) return;",
    instead: "if (isCreated(changed)) return;",
    caughtBy: "test/unit/zookeeper/protocol/files/merge-snapshot.test.ts",
  },
  {
    name: "a move is undone although a quorum may still run",
    file: "core/zookeeper/steps/undo/undo-guard.ts",
    text: "possiblyRunning.length >= quorum",
    instead: "possiblyRunning.length > quorum",
    caughtBy: "test/unit/zookeeper/steps/undo-guard.test.ts",
  },
  {
    name: "expiry is never suspended when a server starts",
    file: "core/zookeeper/steps/service/start.ts",
    text: "isReplicating && resultIfAny(seed)?.hasExpiring",
    instead: "isReplicating && resultIfAny(seed)?.hasExpiring && false",
    caughtBy: "test/unit/zookeeper/server/expiry.test.ts",
  },
  {
    name: "resuming trusts the journal: what was begun counts as done, without being observed",
    file: "core/engine/journal.ts",
    text: "      if (step) begun.set(entry.step, step);\n      results.delete(entry.step);",
    instead: "      if (step) begun.set(entry.step, step);\n      results.set(entry.step, {});",
    caughtBy: MODEL_TESTS,
    foundByExplorer: true,
  },
  {
    name: "a step is journaled as done before it runs",
    file: "core/engine/execute.ts",
    text: "    const applied = before.done ?",
    instead:
      '    await journal.write([{ event: "done", step: step.id, found: "planned" }]);\n' +
      "    const applied = before.done ?",
    caughtBy: MODEL_TESTS,
  },
  {
    name: "a move that was killed is forgotten, and planned again",
    file: "core/migration/state/history.ts",
    text: "const unfinished = lastMove?.outcome === undefined ? lastMove : undefined;",
    instead: "const unfinished = undefined as typeof lastMove;",
    caughtBy: MODEL_TESTS,
    foundByExplorer: true,
  },
];
