/** Tests which data a destination of a given version could not load, or would delete at start. */
import { formatFinding } from "../../../../core/engine/errors";
import { summarizeSnapshot } from "../../../../core/zookeeper/protocol/files/rewrite-snapshot";
import { toEnsemble } from "../../../../core/zookeeper/server/build-ensemble";
import { checkTreeLoadable, getServerLimits } from "../../../../core/zookeeper/steps/seed/server-limits";
import { streamRecordedSnapshot } from "../protocol/recorded";
import { EXISTING_ENSEMBLE } from "../samples";
import { parseExistingEnsemble } from "../../inputs";

const getLimitsForVersion = (version: string | undefined, makesPersistent = false) =>
  getServerLimits(
    toEnsemble("source", parseExistingEnsemble(EXISTING_ENSEMBLE)).withTraits({
      version,
      extendedTypes: true,
    }),
    makesPersistent,
  );

test.each([
  ["3.4.14", ["the data has 2 container znodes, for example /app/container, /app/container2"]],
  [undefined, ["the data has 2 container znodes, for example /app/container, /app/container2"]],
  ["3.5.9", []],
  ["3.10.0", []],
])(
  "checks whether containers can be rolled back to an existing ensemble of version %s",
  async (version, found) => {
    const { summary } = await summarizeSnapshot("s", streamRecordedSnapshot("3.9.3-gz", "snapshot.2e.gz"));
    const problems = checkTreeLoadable("zk-old1", getLimitsForVersion(version), summary);
    expect(problems.map(formatFinding)).toEqual(found);
    expect(checkTreeLoadable("zk-old1", getLimitsForVersion(version, true), summary)).toEqual([]);
  },
);

test("a znode that exceeds the destination's jute.maxbuffer is refused with a limit that is enough", async () => {
  const { summary } = await summarizeSnapshot("s", streamRecordedSnapshot("3.9.3-gz", "snapshot.2e.gz"));
  const tree = { ...summary, largest: { path: "/big", bytes: 3_000_000 } };
  const limits = getLimitsForVersion("3.10.0");
  expect(checkTreeLoadable("zk-old1", limits, tree)).toMatchObject([
    { code: "znode-too-large", where: "/big", fix: expect.stringContaining("-Djute.maxbuffer=4194304") },
  ]);
  expect(checkTreeLoadable("zk-old1", { ...limits, juteMaxBuffer: 4_194_304 }, tree)).toEqual([]);
});
