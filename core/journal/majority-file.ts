/**
 * Reads a record of which every host has a copy, and returns the value on which a majority agrees. The majority is counted within each
 * ensemble, because one ensemble may have no file yet, or may be gone. A host counts as follows:
 *
 * | the host                       | counts as                                                                   |
 * | ------------------------------ | --------------------------------------------------------------------------- |
 * | returns the file               | an answer, and a vote for that text                                         |
 * | has no file, or an empty file  | an answer without a vote                                                    |
 * | has a damaged file             | an answer without a vote. If its vote could have made a majority, a refusal |
 * | is down                        | no answer                                                                   |
 * | is up, but its read fails      | no answer. Unless most hosts of its ensemble answer, its error is thrown    |
 *
 * The result is whichever of two decisions comes first:
 * - Early: a text has the votes of more than half of all hosts of an ensemble. Hosts that are down then cost no time.
 * - Final: all reads have ended. A text then needs only more than half of an ensemble's answers. Earlier ensembles take precedence.
 */
import { ask, listEvidence, type Answers } from "../engine/ask";
import type { Host } from "../host/contract";
import { requireAnyAnswer } from "../host/reachable";
import {
  countDamaged,
  readCopy,
  refuseDamagedCopies,
  type RecordCopy,
  type RecordKind,
} from "./stored-record";

interface HostRead<Value> {
  readonly host: Host;
  readonly vote: Promise<RecordCopy<Value>>;
}

/**
 * @param ensembles the hosts of each ensemble
 * @returns undefined if no text has a majority
 * @throws MigrationError if too few hosts can read the file, or too many copies are damaged
 */
export function readMajorityRecord<Value>(
  ensembles: readonly (readonly Host[])[],
  path: string,
  kind: RecordKind<Value>,
): Promise<Value | undefined> {
  // Each host is read once, and both decisions watch the same reads.
  const readsByEnsemble = ensembles.map((hosts) =>
    hosts.map((host) => ({ host, vote: readCopy(host, path, kind) })),
  );
  const earlyDecisions = readsByEnsemble.map(decideEarly);
  const finalDecision = decideFinally(readsByEnsemble, path, kind);
  return Promise.race([...earlyDecisions, finalDecision]);
}

/** Stays pending if no text gets enough votes. */
function decideEarly<Value>(reads: readonly HostRead<Value>[]): Promise<Value> {
  return new Promise((resolve) => {
    const votesSoFar: RecordCopy<Value>[] = [];
    const countVote = (vote: RecordCopy<Value>) => {
      votesSoFar.push(vote);
      const leader = findLeader(votesSoFar);
      if (leader && leader.votes > reads.length / 2) resolve(leader.value);
    };
    const leaveFailureToFinalDecision = () => undefined;
    for (const { vote } of reads) vote.then(countVote, leaveFailureToFinalDecision);
  });
}

async function decideFinally<Value>(
  readsByEnsemble: readonly (readonly HostRead<Value>[])[],
  path: string,
  kind: RecordKind<Value>,
): Promise<Value | undefined> {
  const outcomesByEnsemble = await Promise.all(readsByEnsemble.map(awaitOutcomesOrThrow));
  await requireAnyAnswer(outcomesByEnsemble.flat(), path);
  const answersByEnsemble = outcomesByEnsemble.map((outcomes) => listEvidence(outcomes));
  for (const answers of answersByEnsemble) {
    const leader = findLeader(answers);
    if (leader && leader.votes > answers.length / 2) return leader.value;
  }
  const mayHideMajority = (answers: readonly RecordCopy<Value>[]) =>
    (findLeader(answers)?.votes ?? 0) + countDamaged(answers) > answers.length / 2;
  if (answersByEnsemble.some(mayHideMajority))
    throw refuseDamagedCopies(answersByEnsemble.flat(), path, kind);
  return undefined;
}

/**
 * Waits for all reads of one ensemble. `ask` turns a failure into an `unknown` outcome, and `listEvidence` selects the others.
 * @throws if only a minority has answered, and a host that is up has failed. A minority may decide only if the rest are down.
 */
async function awaitOutcomesOrThrow<Value>(
  reads: readonly HostRead<Value>[],
): Promise<Answers<Host, RecordCopy<Value>>> {
  const outcomes = await Promise.all(reads.map(async ({ host, vote }) => [host, await ask(vote)] as const));
  const haveMostAnswered = listEvidence(outcomes).length > outcomes.length / 2;
  if (haveMostAnswered) return outcomes;
  for (const [, outcome] of outcomes) {
    const hasFailedWhileUp = outcome.state === "unknown" && outcome.cause === "failed";
    if (hasFailedWhileUp) throw outcome.error;
  }
  return outcomes;
}

/** Returns the value of the text that has the most votes, if any copy is sound. */
function findLeader<Value>(
  copies: readonly RecordCopy<Value>[],
): { value: Value; votes: number } | undefined {
  const sound = copies.filter((copy) => copy.state === "sound");
  const candidates = sound.map(({ text, value }) => ({
    value,
    votes: sound.filter((other) => other.text === text).length,
  }));
  return candidates.toSorted((a, b) => b.votes - a.votes)[0];
}
