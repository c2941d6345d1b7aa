/**
 * Reads a file of which every host has a copy, and returns the text on which a majority agrees. The majority is counted within each
 * ensemble, because one ensemble may have no file yet, or may be gone. A host counts as follows:
 *
 * | the host                       | counts as                                                                   |
 * | ------------------------------ | --------------------------------------------------------------------------- |
 * | returns the file               | an answer, and a vote for that text                                         |
 * | has no file, or an empty file  | an answer without a vote                                                    |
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

/** The file's text on one host, or undefined if that host has no file or an empty one. */
type Vote = string | undefined;

interface HostRead {
  readonly host: Host;
  readonly vote: Promise<Vote>;
}

/**
 * @param ensembles the hosts of each ensemble
 * @returns undefined if no text has a majority
 * @throws MigrationError if too few hosts can read the file
 */
export function readMajorityText(
  ensembles: readonly (readonly Host[])[],
  path: string,
): Promise<string | undefined> {
  // Each host is read once, and both decisions watch the same reads.
  const readsByEnsemble = ensembles.map((hosts) =>
    hosts.map((host) => ({ host, vote: readVote(host, path) })),
  );
  const earlyDecisions = readsByEnsemble.map(decideEarly);
  const finalDecision = decideFinally(readsByEnsemble, path);
  return Promise.race([...earlyDecisions, finalDecision]);
}

async function readVote(host: Host, path: string): Promise<Vote> {
  const text = String((await host.readFile(path)) ?? "");
  return text === "" ? undefined : text;
}

/** Stays pending if no text gets enough votes. */
function decideEarly(reads: readonly HostRead[]): Promise<string> {
  return new Promise((resolve) => {
    const votesSoFar: Vote[] = [];
    const countVote = (vote: Vote) => {
      votesSoFar.push(vote);
      const winner = findWinner(votesSoFar, { outOf: reads.length });
      if (winner !== undefined) resolve(winner);
    };
    const leaveFailureToFinalDecision = () => undefined;
    for (const { vote } of reads) vote.then(countVote, leaveFailureToFinalDecision);
  });
}

async function decideFinally(
  readsByEnsemble: readonly (readonly HostRead[])[],
  path: string,
): Promise<string | undefined> {
  const outcomesByEnsemble = await Promise.all(readsByEnsemble.map(awaitOutcomesOrThrow));
  await requireAnyAnswer(outcomesByEnsemble.flat(), path);
  for (const outcomes of outcomesByEnsemble) {
    const answers = listEvidence(outcomes);
    const winner = findWinner(answers, { outOf: answers.length });
    if (winner !== undefined) return winner;
  }
  return undefined;
}

/**
 * Waits for all reads of one ensemble. `ask` turns a failure into an `unknown` outcome, and `listEvidence` selects the others.
 * @throws if only a minority has answered, and a host that is up has failed. A minority may decide only if the rest are down.
 */
async function awaitOutcomesOrThrow(reads: readonly HostRead[]): Promise<Answers<Host, Vote>> {
  const outcomes = await Promise.all(reads.map(async ({ host, vote }) => [host, await ask(vote)] as const));
  const haveMostAnswered = listEvidence(outcomes).length > outcomes.length / 2;
  if (haveMostAnswered) return outcomes;
  for (const [, outcome] of outcomes) {
    const hasFailedWhileUp = outcome.state === "unknown" && outcome.cause === "failed";
    if (hasFailedWhileUp) throw outcome.error;
  }
  return outcomes;
}

/** Returns the text that has the votes of more than half of `outOf` hosts, if there is one. */
function findWinner(votes: readonly Vote[], { outOf }: { readonly outOf: number }): string | undefined {
  const texts = votes.filter((vote) => vote !== undefined);
  const countVotes = (text: string) => texts.filter((other) => other === text).length;
  return texts.find((text) => countVotes(text) > outOf / 2);
}
