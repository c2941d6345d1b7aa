/**
 * Stores the results of discovery next to the journal. A rollback needs a server's directories and supervisor, which
 * cannot be discovered while the server is stopped.
 *
 * Like the journal, these files are not trusted: they are validated against a schema, and a majority of the hosts must
 * agree.
 */
import type { z } from "zod";
import { ask, askEach, RETHROW_FAILED } from "../engine/ask";
import { CommandFailed } from "../engine/errors";
import { parseJson } from "../engine/json";
import type { Host } from "../host/contract";
import { requireAnyAnswer } from "../host/reachable";
import { removePath } from "../host/safe-paths";
import { createMigrationDirectory, getMigrationDirectory } from "./state-directory";

export const getDiscoveredPath = (id: string) => `${getMigrationDirectory(id)}/discovered.json`;

/** Skips unreachable hosts. The write may also fail on up to half of the hosts, as it does on a full disk. */
export async function writeDiscovered(hosts: readonly Host[], id: string, value: object): Promise<void> {
  const writeToHost = async (host: Host) => {
    await createMigrationDirectory(host, id);
    await host.writeFile(getDiscoveredPath(id), `${JSON.stringify(value)}\n`, { mode: "0600" });
  };
  const outcomes = await Promise.allSettled(hosts.map((host) => ask(writeToHost(host), RETHROW_FAILED)));
  const failures = outcomes.filter((outcome) => outcome.status === "rejected");
  for (const { reason } of failures)
    if (!(reason instanceof CommandFailed) || failures.length > hosts.length / 2) throw reason;
}

/** Leaves the file on hosts that are down. */
export async function removeDiscovered(hosts: readonly Host[], id: string): Promise<void> {
  await askEach(hosts, (host) => removePath(host, getDiscoveredPath(id)), RETHROW_FAILED);
}

/**
 * Resolves as soon as most hosts of one group have the same file, so hosts that are down cost no time. If too many are
 * down for that, the majority of the reachable hosts decides.
 * @throws MigrationError if too few hosts can read it
 * @returns undefined if there is no such file, or if it does not fit the schema
 */
export async function readDiscovered<T>(
  groups: readonly (readonly Host[])[],
  id: string,
  schema: z.ZodType<T>,
): Promise<T | undefined> {
  const text = await new Promise<string | undefined>((resolve, reject) => {
    const readGroup = async (hosts: readonly Host[]) => {
      const texts: string[] = [];
      const answers = await askEach(hosts, async (host) => {
        const copy = String((await host.readFile(getDiscoveredPath(id))) ?? "");
        texts.push(copy);
        if (copy && copy === findMajorityText(texts, hosts.length)) resolve(copy);
      });
      for (const [, fact] of texts.length > hosts.length / 2 ? [] : answers)
        if (fact.state === "unknown" && fact.cause === "failed") throw fact.error;
      return { answers, majority: findMajorityText(texts, texts.length) };
    };
    const readAll = async () => {
      const results = await Promise.all(groups.map(readGroup));
      await requireAnyAnswer(
        results.flatMap(({ answers }) => answers),
        getDiscoveredPath(id),
      );
      return results.find(({ majority }) => majority)?.majority;
    };
    readAll().then(resolve, reject);
  });
  return parseJson(schema, text ?? "");
}

function findMajorityText(texts: readonly string[], voters: number): string | undefined {
  return texts.find((text) => texts.filter((other) => other === text).length > voters / 2);
}
