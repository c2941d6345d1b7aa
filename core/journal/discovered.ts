/**
 * Stores the results of discovery next to the journal. A rollback needs a server's directories and supervisor, which
 * cannot be discovered while the server is stopped.
 *
 * Like the journal, these files are not trusted: they are validated against a schema, and a majority of the hosts must
 * agree.
 */
import type { z } from "zod";
import { CommandFailed, ifReachable } from "../engine/errors";
import type { Host } from "../host/contract";
import { removePath } from "../host/safe-paths";
import { createMigrationDirectory, getMigrationDirectory } from "./state-directory";

const getDiscoveredPath = (id: string) => `${getMigrationDirectory(id)}/discovered.json`;

/** Skips unreachable hosts. The write may also fail on up to half of the hosts, as it does on a full disk. */
export async function writeDiscovered(hosts: readonly Host[], id: string, value: object): Promise<void> {
  const writeToHost = async (host: Host) => {
    await createMigrationDirectory(host, id);
    await host.writeFile(getDiscoveredPath(id), `${JSON.stringify(value)}\n`, { mode: "0600" });
  };
  const outcomes = await Promise.allSettled(hosts.map((host) => ifReachable(writeToHost(host))));
  const failures = outcomes.filter((outcome) => outcome.status === "rejected");
  for (const { reason } of failures)
    if (!(reason instanceof CommandFailed) || failures.length > hosts.length / 2) throw reason;
}

export async function removeDiscovered(hosts: readonly Host[], id: string): Promise<void> {
  await Promise.all(hosts.map((host) => ifReachable(removePath(host, getDiscoveredPath(id)))));
}

/**
 * Resolves as soon as most hosts of one group have the same file, so hosts that are down cost no time. If too many are
 * down for that, the majority of the reachable hosts decides.
 * @throws CommandFailed if too few hosts can read it
 * @returns undefined if there is no such file, or if it does not fit the schema
 */
export async function readDiscovered<T>(
  groups: readonly (readonly Host[])[],
  id: string,
  schema: z.ZodType<T>,
): Promise<T | undefined> {
  const text = await new Promise<string | undefined>((resolve, reject) => {
    const answers = groups.map(async (hosts) => {
      const texts: string[] = [];
      const readFromHost = async (host: Host) => {
        const answer = await ifReachable(
          host.readFile(getDiscoveredPath(id)).then((file) => String(file ?? "")),
        );
        if (answer !== undefined) texts.push(answer);
        if (answer && answer === findMajorityText(texts, hosts.length)) resolve(answer);
      };
      const failed = (await Promise.allSettled(hosts.map(readFromHost))).find(
        (result) => result.status === "rejected",
      );
      if (failed && texts.length <= hosts.length / 2) throw failed.reason;
      return findMajorityText(texts, texts.length);
    });
    Promise.all(answers).then((majorities) => resolve(majorities.find(Boolean)), reject);
  });
  try {
    return schema.safeParse(JSON.parse(text ?? "")).data;
  } catch {
    return undefined;
  }
}

function findMajorityText(texts: readonly string[], voters: number): string | undefined {
  return texts.find((text) => texts.filter((other) => other === text).length > voters / 2);
}
