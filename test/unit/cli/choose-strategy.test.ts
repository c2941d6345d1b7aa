/** Tests what `init` proposes if the old hosts cannot forward, or the target is in use. */
import {
  proposeMoveToSharedTarget,
  proposeStrategyWithoutForwarding,
  toStackOptions,
} from "../../../cli/init/choose-strategy";
import type { RecognizedConsumer } from "../../../core/consumers/driver";
import type { Problem } from "../../../core/engine/errors";
import { checkTargetCanReplicate } from "../../../core/migration/preflight/settings/check-live";
import { toEnsemble } from "../../../core/zookeeper/server/build-ensemble";
import { buildEnsembleArgs, buildHostArgs } from "../zookeeper/samples";

const STANDALONE = buildEnsembleArgs({ hosts: buildHostArgs(["zk-new1"], "10.0.0.21") });
const [OBSTACLE] = checkTargetCanReplicate(toEnsemble("target", STANDALONE), STANDALONE);
const CLICKHOUSE: RecognizedConsumer = { hostsKey: "hosts", args: { kind: "clickhouse" } };

function buildMeta(root: string | undefined): RecognizedConsumer {
  return { hostsKey: "metas", args: { kind: "pegasus" }, withoutForwarding: { args: {}, root } };
}

test("copies the cluster's root once", () => {
  const metas = ["/pegasus/a", "/pegasus/a"].map(buildMeta);
  const proposal = proposeStrategyWithoutForwarding(metas, OBSTACLE!);
  expect(toStackOptions(proposal)).toEqual({ strategy: { kind: "tree", roots: ["/pegasus/a"] } });
  expect(proposal.notes[0]).toBe(
    "The old addresses cannot be forwarded, because the target has only one host.",
  );
});

test.each([
  ["another consumer needs the whole ensemble", [buildMeta("/pegasus/a"), CLICKHOUSE]],
  ["there are several clusters", ["/pegasus/a", "/pegasus/b"].map(buildMeta)],
  ["the cluster has no subtree of its own", [buildMeta(undefined)]],
])("keeps the default strategy and warns if %s", (_, consumers) => {
  const proposal = proposeStrategyWithoutForwarding(consumers, OBSTACLE!);
  expect(toStackOptions(proposal)).toBeUndefined();
  expect(proposal.notes.join("\n")).toContain("the consumers stay down until the next pulumi up");
});

describe("with a target that is in use", () => {
  const uses: Problem[] = [
    { code: "target-has-data", where: "zk-new1", message: "", because: "it has znodes (/app)", fix: "" },
  ];

  test("moves one Pegasus cluster, and says how the next follows", () => {
    const consumers = [CLICKHOUSE, ...["/pegasus/b", "/pegasus/a"].map(buildMeta)];
    const proposal = proposeMoveToSharedTarget(consumers, { uses });
    expect(toStackOptions(proposal)).toEqual({ strategy: { kind: "tree", roots: ["/pegasus/a"] } });
    expect(proposal.notes.join("\n")).toMatch(
      /in use: it has znodes \(\/app\)[^]*To move \/pegasus\/b too, finalize/,
    );
  });

  test("explains why the whole ensemble cannot go there", () => {
    expect(() => proposeMoveToSharedTarget([CLICKHOUSE], { uses })).toThrow(
      /replaces all the data.*it has znodes \(\/app\).*\[init-target-in-use\]/,
    );
  });
});
