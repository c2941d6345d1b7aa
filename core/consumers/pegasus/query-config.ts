/** Queries a Pegasus process for its loaded options. `/config` is safe to call while the server starts. */
import { z } from "zod";
import { ask } from "../../engine/ask";
import { parseJson } from "../../engine/json";
import type { Endpoint } from "../../host/contract";
import { requestText } from "../../host/http";

/** For an unknown option, the body is `ERR_OBJECT_NOT_FOUND: …` instead, although the status is 200. */
const optionSchema = z.object({ value: z.string() });

/**
 * Returns undefined if the server does not report the option because it is stopped, is older than 2.5, or has HTTP
 * disabled.
 */
export async function queryConfigOption(server: Endpoint, option: string): Promise<string | undefined> {
  const reply = await ask(requestText(server, `/config?name=${option}`, { timeoutMs: 3000 }));
  return reply.state === "known" ? parseJson(optionSchema, reply.value.body)?.value : undefined;
}
