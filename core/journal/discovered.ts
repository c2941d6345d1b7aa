/**
 * Stores the results of discovery next to the journal. A rollback needs a server's directories and supervisor, which
 * cannot be discovered while the server is stopped.
 *
 * Like the journal, these files are not trusted: they are validated against a schema, and a majority of the hosts must
 * agree.
 */
import type { z } from "zod";
import { ask, askEach, listEvidence, RETHROW_FAILED, type Answers } from "../engine/ask";
import { CommandFailed } from "../engine/errors";
import { parseJson } from "../engine/json";
import type { Host } from "../host/contract";
import { requireAnyAnswer } from "../host/reachable";
import { removePath } from "../host/safe-paths";
import { createMigrationDirectory, getMigrationDirectory } from "./state-directory";

export const getDiscoveredPath = (id: string) => `${getMigrationDirectory(id)}/discovered.json`;

/** Skips hosts that do not answer. A command may also fail on up to half of the hosts, as it does on a full disk. */
export async function writeDiscovered(hosts: readonly Host[], id: string, value: object): Promise<void> {
  const writeToHost = async (host: Host) => {
    await createMigrationDirectory(host, id);
    await host.writeFile(getDiscoveredPath(id), `${JSON.stringify(value)}\n`, { mode: "0600" });
  };
  // With RETHROW_FAILED, `ask` tolerates a host that does not answer, and rejects if a working host fails to write.
  const outcomes = await Promise.allSettled(hosts.map((host) => ask(writeToHost(host), RETHROW_FAILED)));
  const failures = outcomes.filter((outcome) => outcome.status === "rejected");

  const [firstFailure] = failures;
  if (firstFailure && failures.length > hosts.length / 2) throw firstFailure.reason;
  const unexpectedFailure = failures.find(({ reason }) => !(reason instanceof CommandFailed));
  if (unexpectedFailure) throw unexpectedFailure.reason;
}

/** Leaves the file on hosts that are down. */
export async function removeDiscovered(hosts: readonly Host[], id: string): Promise<void> {
  await askEach(hosts, (host) => removePath(host, getDiscoveredPath(id)), RETHROW_FAILED);
}

/**
 * Reads the file on all hosts. A majority is counted within each ensemble, because one ensemble may have no file yet, or may be
 * gone. The result is whichever comes first:
 * - Early: more than half of all hosts of one ensemble have returned the same file. Hosts that are down then cost no time.
 * - Final: all reads have ended. The first ensemble decides in which most of the hosts that answered have the same file.
 *
 * @param ensembles the hosts of each ensemble
 * @returns undefined if no file has a majority, or if it does not fit the schema
 * @throws MigrationError if too few hosts can read it
 */
export async function readDiscovered<T>(
  ensembles: readonly (readonly Host[])[],
  id: string,
  schema: z.ZodType<T>,
): Promise<T | undefined> {
  const path = getDiscoveredPath(id);
  const reads = ensembles.map((hosts) => readOnEnsemble(hosts, path));
  const earlyTexts = reads.map(({ earlyText }) => earlyText);
  const text = await Promise.race([...earlyTexts, chooseFinalText(reads, path)]);
  return text === undefined ? undefined : parseJson(schema, text);
}

/** The file's text on one host, or undefined if that host has no file or an empty one. */
type Copy = string | undefined;

interface HostRead {
  readonly host: Host;
  readonly copy: Promise<Copy>;
}

interface EnsembleRead {
  /** Resolves once most of all the ensemble's hosts have returned the same file. Stays pending if that never happens. */
  readonly earlyText: Promise<string>;
  /** Settles once every host has answered or failed. */
  readonly answers: Promise<Answers<Host, Copy>>;
}

function readOnEnsemble(hosts: readonly Host[], path: string): EnsembleRead {
  const reads = hosts.map((host) => ({ host, copy: readCopy(host, path) }));
  return {
    earlyText: waitForMajorityOfAll(reads),
    answers: collectAnswers(reads),
  };
}

async function readCopy(host: Host, path: string): Promise<Copy> {
  const text = String((await host.readFile(path)) ?? "");
  return text === "" ? undefined : text;
}

function waitForMajorityOfAll(reads: readonly HostRead[]): Promise<string> {
  return new Promise((resolve) => {
    const copies: Copy[] = [];
    const countCopy = (copy: Copy) => {
      copies.push(copy);
      const text = findMajorityText(copies, reads.length);
      if (text !== undefined) resolve(text);
    };
    // A failed read is only a missing vote here. `collectAnswers` deals with the failure.
    for (const { copy } of reads) copy.then(countCopy, () => undefined);
  });
}

/** A minority may decide if the other hosts are down, but not if they are up and fail to read the file. */
async function collectAnswers(reads: readonly HostRead[]): Promise<Answers<Host, Copy>> {
  const answers = await Promise.all(reads.map(async ({ host, copy }) => [host, await ask(copy)] as const));
  const haveMostAnswered = listEvidence(answers).length > answers.length / 2;
  if (haveMostAnswered) return answers;
  for (const [, answer] of answers) {
    if (answer.state === "unknown" && answer.cause === "failed") throw answer.error;
  }
  return answers;
}

async function chooseFinalText(reads: readonly EnsembleRead[], path: string): Promise<string | undefined> {
  const answersByEnsemble = await Promise.all(reads.map(({ answers }) => answers));
  await requireAnyAnswer(answersByEnsemble.flat(), path);
  return answersByEnsemble.map(findMajorityOfAnswered).find((text) => text !== undefined);
}

function findMajorityOfAnswered(answers: Answers<Host, Copy>): string | undefined {
  const copies = listEvidence(answers);
  return findMajorityText(copies, copies.length);
}

/** Returns the text that more than half of `hostCount` hosts have, if there is one. */
function findMajorityText(copies: readonly Copy[], hostCount: number): string | undefined {
  const texts = copies.filter((copy) => copy !== undefined);
  const countHosts = (text: string) => texts.filter((other) => other === text).length;
  return texts.find((text) => countHosts(text) > hostCount / 2);
}
