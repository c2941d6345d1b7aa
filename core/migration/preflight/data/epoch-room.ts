/** Refuses a move whose destination could not start in a later epoch than both ensembles have reached. */
import { defineProblem, type Problem } from "../../../engine/errors";
import { getKnownValue } from "../../../engine/fact";
import type { ServerFacts } from "../../../zookeeper/observation/observe";
import { getEpoch, maxZxid } from "../../../zookeeper/protocol/files/zxid-order";
import { parseConfigEpoch } from "../../../zookeeper/server/epochs";
import type { MigrationFacts } from "../facts";

/** ZooKeeper compares zxids as signed numbers. The rest leaves room for many moves, and for restarts on older data. */
const MAX_EPOCH = 2n ** 31n - 100_000n;

export function checkEpochRoom({ sourceFacts, targetFacts }: MigrationFacts): Problem[] {
  return [...sourceFacts.servers, ...targetFacts.servers].flatMap((facts) => {
    const epoch = findHighestEpoch(facts);
    return epoch > MAX_EPOCH ? [epochExhaustedProblem(facts.server.name, epoch)] : [];
  });
}

function findHighestEpoch({ seen }: ServerFacts): bigint {
  const servedEpoch = seen?.answer.kind === "serving" ? getEpoch(seen.answer.zxid) : 0n;
  const configEpoch = parseConfigEpoch(getKnownValue(seen?.config)?.entries.get("dynamicConfigFile"));
  return maxZxid([servedEpoch, configEpoch]);
}

const epochExhaustedProblem = defineProblem("epoch-exhausted", (where: string, epoch: bigint) => ({
  where,
  message: `this server's zxid or the version of its dynamicConfigFile is in epoch ${epoch}, which leaves no room for the later epoch in which the target must start.`,
  fix:
    "If it belongs to the target, have its owner empty version-2 and put the server.N lines back into zoo.cfg, on every server. " +
    "Otherwise copy the znodes with strategy { kind: tree, roots: [/path] }.",
}));
