/**
 * Commands that read records: `get` and its `timeout`. Their output follows the recording `get_two_streams.txt`.
 */
import { setTimeout as pause } from "node:timers/promises";
import { callServer } from "../server/protocol";
import { type Outcome, type ShellContext, callMeta, reportNoAppInUse, writeStderr } from "./context";

const DEFAULT_TIMEOUT_MS = 5000;
const RETRY_DELAY_MS = 100;

export async function runTimeoutCommand(context: ShellContext, words: readonly string[]): Promise<Outcome> {
  if (words.length !== 1 || !(Number(words[0]) > 0)) return "usage";
  context.timeoutMs = Number(words[0]);
  writeStderr("OK\n");
  return "done";
}

/** Like the real client, asks the meta for the primary again after each failure, until the timeout. */
export async function runGetCommand(context: ShellContext, words: readonly string[]): Promise<Outcome> {
  if (context.currentApp === undefined) return reportNoAppInUse();
  const [hashKey, sortKey] = words;
  if (hashKey === undefined || sortKey === undefined || words.length > 2) return "usage";
  const deadline = performance.now() + (context.timeoutMs ?? DEFAULT_TIMEOUT_MS);
  do {
    const { view } = await callMeta(context, "view", { task: "RPC_CM_QUERY_PARTITION_CONFIG_BY_INDEX" });
    const app = view?.apps.find((app) => app.app_name === context.currentApp && app.status === "AVAILABLE");
    if (view && !app) return printOutcome("ERROR: app not exist");
    const index = getPartitionIndex(hashKey, app?.partition_count ?? 1);
    const { pid: gpid = "", primary } = app?.partitions[index] ?? {};
    const reply = primary && (await callServer(primary.name, "read", { gpid, key: `${hashKey} ${sortKey}` }));
    if (reply?.err === "ERR_OK")
      return printOutcome(
        reply.value === undefined ? "Not found" : `"${reply.value}"`,
        app?.app_id,
        index,
        primary?.name,
      );
    await pause(RETRY_DELAY_MS);
  } while (performance.now() < deadline);
  return printOutcome("ERROR: timeout");
}

function printOutcome(outcome: string, appId = -1, index = -1, server = ""): Outcome {
  writeStderr(
    `${outcome}\n\napp_id          : ${appId}\npartition_index : ${index}\nserver          : ${server}\n`,
  );
  return "done";
}

/** Pegasus hashes a key with the CRC-64 that is catalogued as CRC-64/NVME. */
export function getPartitionIndex(hashKey: string, partitions: number): number {
  const ones = 2n ** 64n - 1n;
  let crc = ones;
  for (const byte of Buffer.from(hashKey)) {
    crc ^= BigInt(byte);
    for (let bit = 0; bit < 8; bit++) crc = crc & 1n ? (crc >> 1n) ^ 0x9a6c9329ac4bc9b5n : crc >> 1n;
  }
  return Number((crc ^ ones) % BigInt(partitions));
}
