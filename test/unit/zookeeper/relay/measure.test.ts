/** The preflight detects a link over which replication could never catch up. */
import { checkRelayCanCatchUp } from "../../../../core/zookeeper/relay/measure";

const WRITES = { transactions: 10_000, bytes: 5e6 };

test.each([
  ["accepts a fast link", { bytesPerSecond: 40e6, roundTripSeconds: 0.05 }, 0],
  ["refuses a link with too little bandwidth", { bytesPerSecond: 4e6, roundTripSeconds: 0.001 }, 1],
  [
    "refuses a link whose latency is too high for the requests in flight",
    { bytesPerSecond: 40e6, roundTripSeconds: 0.25 },
    1,
  ],
])("%s", (_, link, problems) => expect(checkRelayCanCatchUp("zk-old1", WRITES, link)).toHaveLength(problems));
