/**
 * Lets the programs on a consumer's host use the other ensemble without a restart. Their connections to the
 * servers that are left end at once. New connections to those servers reach the servers that are joined.
 *
 * A program keeps the addresses that it was started with until it is restarted, so the rules stay until after that.
 * They are in the host's own firewall, apply to connections that begin there, and are gone after a reboot.
 *
 * Nothing relies on them. Some hosts cannot do it, and some programs run in a network of their own, as in a container.
 * Then the repointing restarts the consumer as usual.
 */
import { z } from "zod";
import { MigrationError } from "../../engine/errors";
import type { Step } from "../../engine/step";
import { defineMoveStep, runsOnce, type FromTo } from "../define-step";
import { formatServers } from "../ensemble";
import { addRedirect } from "./redirect-rules";

/** How a consumer is redirected. Its servers keep the old addresses until they are repointed. */
export interface Redirection {
  /** Names of the hosts that redirect its connections. */
  readonly hosts: readonly string[];
  /** Steps that wait until its servers work there, or say that they have to be restarted. */
  readonly settle: readonly Step[];
}

/** From this step on, the consumer may write to `to`. So the files of `from` no longer have everything. */
export function redirectStep(host: string, move: FromTo): Step {
  return redirect.step(move, { id: redirectId(host), host, params: {}, pointOfNoReturn: true });
}

export function redirectId(host: string): string {
  return `redirect ${host}`;
}

export const redirect = defineMoveStep({
  kind: "zk.redirect",
  role: "resume",
  params: z.object({}),
  result: z.object({ isSentOn: z.boolean() }),
  describe: ({ to }) => ({ action: `redirect its connections to ${formatServers(to)} (firewall)` }),
  observe: runsOnce("redirected", "not redirected yet"),
  async apply({ host, from, to, say }) {
    const why = await addRedirect(host, { from, to }).catch((error: Error) => {
      if (error instanceof MigrationError) return error.text;
      throw error;
    });
    if (why !== "") say(`its connections cannot be redirected: ${why}; it is restarted instead`);
    return { isSentOn: why === "" };
  },
});
