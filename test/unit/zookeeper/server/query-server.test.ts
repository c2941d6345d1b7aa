/** A slow server must not be reported as down. These tests wait in real time. */
import { Duplex } from "node:stream";
import { setTimeout as pause } from "node:timers/promises";
import { querySrvr, querySrvrQuickly } from "../../../../core/zookeeper/server/query-server";
import { SRVR_3_4_14 } from "../../host/fourlw-recorded";
import { FakeHost } from "../../fake-host";

/** @param delaysMs the reply delay of each connection, in order. The last delay applies to all further connections. */
function createSlowHost(...delaysMs: number[]): { host: FakeHost; open: Duplex[] } {
  const host = new FakeHost("zk1");
  const open: Duplex[] = [];
  host.dial = async () => {
    const ms = delaysMs[Math.min(open.length, delaysMs.length - 1)] ?? 0;
    const socket = new Duplex({
      read: () => undefined,
      write(_word, _encoding, written) {
        written();
        void pause(ms, undefined, { ref: false }).then(() => {
          if (socket.destroyed) return;
          socket.push(SRVR_3_4_14);
          socket.push(null);
        });
      },
    });
    open.push(socket);
    return socket;
  };
  return { host, open };
}

test("a slow server and a server that ignores the first srvr both count as serving, and no connection is left open", async () => {
  const slow = createSlowHost(2_300);
  const starting = createSlowHost(60_000, 0);
  const [answers, soon] = await Promise.all([
    Promise.all([slow, starting].map(({ host }) => querySrvr({ host, port: 2181 }))),
    querySrvrQuickly({ host: createSlowHost(2_300).host, port: 2181 }),
  ]);
  expect(answers.map(({ kind }) => kind)).toEqual(["serving", "serving"]);
  expect(soon.kind).toBe("late");
  expect([...slow.open, ...starting.open].every(({ destroyed }) => destroyed)).toBe(true);
});
