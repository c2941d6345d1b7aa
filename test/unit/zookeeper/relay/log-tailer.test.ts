/** Tests the log tailer against a leader that reports a lower zxid than was already read. */
import { LogTailer } from "../../../../core/zookeeper/relay/log-tailer";
import { fakeEnsemble, FakeRuntime } from "../../runtime";
import { SRVR_3_4_14 } from "../../host/fourlw-recorded";
import { createFakeServerSocket } from "../fake-client-port";
import { encodeLog } from "../protocol/recorded";
import { FakeDiskHost } from "../steps/fake-disk-host";

afterEach(() => jest.restoreAllMocks());

/**
 * Tails a log from zxid 5, while the fake leader reports each of `zxids` in turn as its last committed zxid, 4 s apart.
 * @returns how many transactions were read
 */
async function countTxnsReadWhileLeaderReportsZxids(...zxids: number[]): Promise<number> {
  let nowMs = 0;
  jest.spyOn(performance, "now").mockImplementation(() => nowMs);
  const finished = new AbortController();
  const host = new FakeDiskHost("zk1", { "log.1": encodeLog(1n, 2n, 3n, 4n, 5n, 6n) });
  host.dial = async () => {
    nowMs += 4000;
    if (zxids.length === 0) finished.abort();
    const srvr = SRVR_3_4_14.replace(/Zxid: \w+/, `Zxid: 0x${zxids.shift() ?? 0}`);
    return createFakeServerSocket("standalone", undefined, { srvr, "srvr\n": srvr });
  };
  const runtime = new FakeRuntime([]);
  runtime.hosts.set("zk1", host);
  const committed = new LogTailer(fakeEnsemble("source", ["zk1"]).withHosts(runtime).servers, 5n);
  let count = 0;
  for await (const transactions of committed.streamTransactions(finished.signal))
    count += transactions.length;
  return count;
}

test("waits for a leader that has logged a transaction, but not yet committed it", async () => {
  expect(await countTxnsReadWhileLeaderReportsZxids(4, 4, 6)).toBe(1);
});

test("refuses a leader that stays behind what was read, since that was never committed", async () => {
  await expect(countTxnsReadWhileLeaderReportsZxids(4, 4, 4, 4, 4)).rejects.toMatchObject({
    code: "live-leader-behind",
  });
});
