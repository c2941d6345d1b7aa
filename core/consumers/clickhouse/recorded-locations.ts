/**
 * Remembers on a ClickHouse server's host where its ZooKeeper nodes are configured. A running server reports which files it
 * has loaded, but it may be down when it is repointed, so the preflight records the locations in advance. They are not kept in
 * the journal, which is not trusted with paths.
 */
import { z } from "zod";
import { createMigrationDirectory, getMigrationDirectory } from "../../journal/state-directory";
import { readRecord } from "../../journal/stored-record";
import type { HostContext } from "../driver";
import type { ClickHouseArgs } from "./args";
import type { ConfigLocation, EditedConfig } from "./config-file";

type Context = Pick<HostContext<ClickHouseArgs>, "host" | "runtime" | "consumer">;

const recordSchema = z.array(z.object({ path: z.string().startsWith("/"), element: z.string() })).min(1);

export async function saveConfigLocations(
  context: Context,
  filesToEdit: readonly EditedConfig[],
): Promise<void> {
  const locations = filesToEdit.flatMap(({ path, elements }) =>
    elements.map((element) => ({ path, element })),
  );
  const { host, runtime } = context;
  await createMigrationDirectory(host, runtime.migration);
  await host.writeFile(getConfigLocationsPath(context), `${JSON.stringify(locations)}\n`, { mode: "0600" });
}

/** @returns undefined if there is no record @throws Refusal if it is damaged */
export function loadConfigLocations(context: Context): Promise<ConfigLocation[] | undefined> {
  return readRecord(context.host, getConfigLocationsPath(context), {
    schema: recordSchema,
    ifRemoved: "ClickHouse must then be running on this host, so that it can say which files it has loaded.",
  });
}

function getConfigLocationsPath({ runtime, consumer }: Context): string {
  return `${getMigrationDirectory(runtime.migration)}/${consumer.name}-config-files.json`;
}
