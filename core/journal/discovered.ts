/**
 * Keeps what was discovered, beside the journal. A stopped server shows neither its folders nor its supervisor, and a
 * rollback needs them.
 *
 * Like the journal, these files are not trusted: they have a schema, and one host alone does not count.
 */
import type { z } from "zod";
import { ifLoggedIn, ifReachable } from "../engine/errors";
import type { Host } from "../host/contract";
import { folderOf, makeFolder } from "./folder";

const pathOf = (id: string) => `${folderOf(id)}/discovered.json`;

/** Hosts that cannot be reached are left out. */
export async function writeDiscovered(hosts: readonly Host[], id: string, value: object): Promise<void> {
  const write = async (host: Host) => {
    await makeFolder(host, id);
    await host.writeFile(pathOf(id), `${JSON.stringify(value)}\n`, { mode: "0600" });
  };
  await Promise.all(hosts.map((host) => ifReachable(write(host))));
}

export async function removeDiscovered(hosts: readonly Host[], id: string): Promise<void> {
  await Promise.all(hosts.map((host) => ifReachable(host.run(["rm", "-f", "--", pathOf(id)]))));
}

/**
 * Resolves as soon as most hosts of one group have the same file, so hosts that are down cost no time. If too many are
 * down for that, most of those that answer decide.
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
      const ask = async (host: Host) => {
        const answer = await ifLoggedIn(host.readFile(pathOf(id)).then((file) => String(file ?? "")));
        if (answer !== undefined) texts.push(answer);
        if (answer && answer === majorityOf(texts, hosts.length)) resolve(answer);
      };
      const failed = (await Promise.allSettled(hosts.map(ask))).find((one) => one.status === "rejected");
      if (failed && texts.length <= hosts.length / 2) throw failed.reason;
      return majorityOf(texts, texts.length);
    });
    Promise.all(answers).then((each) => resolve(each.find(Boolean)), reject);
  });
  try {
    return schema.safeParse(JSON.parse(text ?? "")).data;
  } catch {
    return undefined;
  }
}

function majorityOf(texts: readonly string[], voters: number): string | undefined {
  return texts.find((text) => texts.filter((other) => other === text).length > voters / 2);
}
