/** The preview says before anything starts that following cannot catch up. */
import { checkCatchesUp } from "../../../../core/zookeeper/relay/measure";

const WRITES = { transactions: 10_000, bytes: 5e6 };

test.each([
  ["a fast link", { bytesPerSecond: 40e6, roundTripSeconds: 0.05 }, 0],
  ["one that carries too little", { bytesPerSecond: 4e6, roundTripSeconds: 0.001 }, 1],
  ["one that is too long for the requests on their way", { bytesPerSecond: 40e6, roundTripSeconds: 0.25 }, 1],
])("%s", (_, link, problems) => expect(checkCatchesUp("zk-old1", WRITES, link)).toHaveLength(problems));
