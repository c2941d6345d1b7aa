/** Tests the log tailer against a leader that reports a lower zxid than was already read. */
import { Committed } from "../../../../core/zookeeper/relay/committed";
import { fakeEnsemble, FakeRuntime } from "../../runtime";
import { SRVR_3_4_14 } from "../../host/fourlw-recorded";
import { answering } from "../answering";
import { logOf } from "../protocol/recorded";
import { Disk } from "../steps/disk";

afterEach(() => jest.restoreAllMocks());

/**
 * Reads after zxid 5 from a leader that reports these zxids, 4 s apart.
 * @returns how many transactions were read
 */
async function readWhileLeaderReports(...zxids: number[]): Promise<number> {
  let nowMs = 0;
  jest.spyOn(performance, "now").mockImplementation(() => nowMs);
  const finished = new AbortController();
  const host = new Disk("zk1", { "log.1": logOf(1n, 2n, 3n, 4n, 5n, 6n) });
  host.dial = async () => {
    nowMs += 4000;
    if (zxids.length === 0) finished.abort();
    const srvr = SRVR_3_4_14.replace(/Zxid: \w+/, `Zxid: 0x${zxids.shift() ?? 0}`);
    return answering("standalone", undefined, { srvr, "srvr\n": srvr });
  };
  const runtime = new FakeRuntime([]);
  runtime.hosts.set("zk1", host);
  const committed = new Committed(fakeEnsemble("source", ["zk1"]).on(runtime).servers, 5n);
  let count = 0;
  for await (const transactions of committed.transactions(finished.signal)) count += transactions.length;
  return count;
}

test("waits for a leader that has logged a transaction, but not yet committed it", async () => {
  expect(await readWhileLeaderReports(4, 4, 6)).toBe(1);
});

test("refuses a leader that stays behind what was read, since that was never committed", async () => {
  await expect(readWhileLeaderReports(4, 4, 4, 4, 4)).rejects.toMatchObject({ code: "live-leader-behind" });
});
