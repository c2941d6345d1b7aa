/**
 * The step `ck.verifyHealthy` waits until every replicated table of a ClickHouse server is writable, and fails if the tables stop
 * recovering. Its result tells the timeline when the server's write pause has ended.
 */
import type { Step } from "../../../engine/step";
import { writableSchema } from "../../../engine/timeline";
import type { ServerFacts } from "../server-facts";
import { defineClickHouseStep, type Subject } from "./define";
import { ignoredEnsemblesParams, observeTables, waitForTables } from "./table-health";

/** Verifies a server right after its own switch, before the next servers are switched. */
export function verifyWritableStep(subject: Subject, server: ServerFacts): Step {
  return planVerification(subject, server, `writable ${server.name}`);
}

/** Verifies a server at the end of the repointing. It differs only in its id, because a plan may have both steps. */
export function verifyWritableAtEndStep(subject: Subject, server: ServerFacts): Step {
  return planVerification(subject, server, `healthy ${server.name}`);
}

function planVerification(subject: Subject, { name, staying }: ServerFacts, id: string): Step {
  // `staying` names the server's ensembles that are not part of the migration. Their tables are not waited for.
  return verifyHealthy.step(subject, { id, host: name, params: { staying } });
}

export const verifyHealthy = defineClickHouseStep({
  kind: "ck.verifyHealthy",
  role: "verify",
  params: ignoredEnsemblesParams,
  result: writableSchema,
  describe: () => ({
    action: "every replicated table writable",
    brief: "replicated tables writable",
    verifies: "replicated tables work",
  }),
  async observe(context) {
    const { state, found, times } = await observeTables(context);
    return { done: state === "writable", found, result: times };
  },
  /** Returns even if the wait gives up. The engine then calls `observe` again, and fails the step with what that finds. */
  async apply(context) {
    const { times } = await waitForTables(context);
    return times;
  },
});
