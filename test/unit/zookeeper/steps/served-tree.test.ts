/** Tests reading a leader's tree as an observer receives it. The fake leader sends a recorded tree over a socket. */
import { connect, createServer, type AddressInfo } from "node:net";
import { JuteWriter } from "../../../../core/zookeeper/protocol/client/jute";
import { BrokenFile } from "../../../../core/zookeeper/protocol/files/broken-file";
import { describeSnapshot } from "../../../../core/zookeeper/protocol/files/refit-snapshot";
import { Summariser } from "../../../../core/zookeeper/protocol/files/tree-summary";
import { ensembleOf } from "../../../../core/zookeeper/server/ensemble-of";
import { quorumAddressOf, readServedTree } from "../../../../core/zookeeper/relay/served-tree";
import { inChunks, recorded } from "../protocol/recorded";
import { configOf, existing, serving } from "../samples";
import type { Server } from "../../../../core/zookeeper/server/ensemble";
import { parseExisting } from "../../inputs";

const HEADER_BYTES = 16;
const SEAL_BYTES = 13;
const packet = (type: number, data: Buffer | null = null) =>
  new JuteWriter().int(type).long(0x100000007n).buffer(data).int(-1).frame().subarray(4);

/** @param end the bytes that the leader sends after the tree */
async function readFrom(tree: Buffer, end: string, snap = 15) {
  const leader = createServer((socket) => {
    socket.write(packet(17, Buffer.from([0, 1, 0, 0])));
    socket.end(Buffer.concat([packet(snap), tree, Buffer.from(end)]));
  });
  await new Promise<void>((resolve) => leader.listen(0, "127.0.0.1", resolve));
  const { port } = leader.address() as AddressInfo;
  const joinQuorum = async () => connect(port, "127.0.0.1");
  const summary = new Summariser();
  try {
    const zxid = await readServedTree(
      {
        server: { name: "zk-old1", joinQuorum } as unknown as Server,
        quorum: { address: "127.0.0.1", port },
      },
      summary,
    );
    return { zxid, summary: summary.result() };
  } finally {
    leader.close();
  }
}

describe("a tree from a leader", () => {
  const bytes = recorded("3.4.14", "snapshot.4a");

  it("equals the tree in the leader's snapshot", async () => {
    const { summary, seal } = await describeSnapshot("s", inChunks(bytes));
    const tree = bytes.subarray(HEADER_BYTES, seal.treeBytes - SEAL_BYTES);
    expect(await readFrom(tree, "\0\0\0\nBenWasHere")).toEqual({ zxid: 0x100000007n, summary });
  });

  it("is rejected if it ends early", async () => {
    await expect(readFrom(bytes.subarray(HEADER_BYTES, 5000), "")).rejects.toThrow(BrokenFile);
  });

  it("is reported as missing if another packet arrives instead", async () => {
    await expect(readFrom(Buffer.alloc(0), "", 13)).rejects.toThrow(
      "found a packet of type 13 for an observer, expected 15",
    );
  });
});

const side = ensembleOf("source", parseExisting(existing));
const leading = (config: Record<string, string>, mode: "leader" | "standalone" = "leader") =>
  serving(side, "zk-old1", mode, { config: configOf(config, "/etc/zoo.cfg") });

test.each([
  ["zk-old1:2888:3888", { address: "zk-old1", port: 2888 }],
  ["10.0.0.11:2888:3888:participant", { address: "10.0.0.11", port: 2888 }],
  ["[fd00::1]:2888:3888;2181", { address: "fd00::1", port: 2888 }],
])("joins a leader at the address that its followers use: %s", (line, address) => {
  expect(quorumAddressOf(leading({ "server.1": line }), "1")).toEqual(address);
});

test("a standalone server cannot be joined, and some leaders need a login", () => {
  expect(quorumAddressOf(leading({}, "standalone"), undefined)).toBeUndefined();
  const strict = { "server.1": "zk-old1:2888:3888", "quorum.auth.serverRequireSasl": "true" };
  expect(quorumAddressOf(leading(strict), "1")).toMatchObject({ isSecured: true });
  expect(() => quorumAddressOf(leading({ "server.2": "a:1:2" }), "1")).toThrow(
    "zk-old1:/etc/zoo.cfg: found no line server.1, expected address:port:port",
  );
});

test.each([
  ["sslQuorum", "true", true],
  ["sslQuorum", "True", true],
  ["quorum.auth.serverRequireSasl", "TRUE", true],
  ["sslQuorum", "False", undefined],
])("the quorum port is secured as ZooKeeper reads %s=%s", (key, value, isSecured) => {
  const leader = leading({ "server.1": "zk-old1:2888:3888", [key]: value });
  expect(quorumAddressOf(leader, "1")?.isSecured).toBe(isSecured);
});
