/** Suspends a migration that runs in another process, by blocking one of the user-supplied commands. */
import type { Lab } from "../../lab/lab";
import { until } from "../../lab/wait";

const HOLD = "/root/hold";
const REACHED = "/root/reached";

/** A shell command that blocks while a {@link Hold} is active on its host. */
export const WAIT_WHILE_HELD = `while [ -e ${HOLD} ]; do : > ${REACHED}; sleep 0.05; done`;

export interface Hold {
  /** Waits until a run is blocked in {@link WAIT_WHILE_HELD} on one of the hosts. */
  untilReached(): Promise<void>;
  release(): Promise<unknown>;
}

export async function holdOn(lab: Lab, hosts: readonly { readonly name: string }[]): Promise<Hold> {
  const run = (script: string) =>
    Promise.all(hosts.map(({ name }) => lab.host(name).exec(["sh", "-c", script])));
  const observe = async () =>
    (await run(`find ${REACHED} || true`)).some(({ stdout }) => stdout !== "") ? undefined : "none does";
  await run(`rm -f ${REACHED}; touch ${HOLD}`);
  return {
    untilReached: () => until("a run waits in the held command", observe, 300_000),
    release: () => run(`rm ${HOLD}`),
  };
}
