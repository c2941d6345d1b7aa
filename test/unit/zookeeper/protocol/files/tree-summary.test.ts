/** Tests the ACL fields of a tree summary. snapshot.test.ts compares the other fields with real snapshots. */
import { JuteWriter } from "../../../../../core/zookeeper/protocol/client/jute";
import { TreeSummarizer } from "../../../../../core/zookeeper/protocol/files/tree-summary";
import { ZnodeView } from "../../../../../core/zookeeper/protocol/files/znode";
import { toUnframedBytes } from "../../../../../core/zookeeper/protocol/quorum-packet";

const ALL = 31;

function encodeAcl(...entries: (readonly [scheme: string, id: string])[]): Buffer {
  const list = new JuteWriter().int(entries.length);
  for (const [scheme, id] of entries) list.int(ALL).string(scheme).string(id);
  return toUnframedBytes(list);
}

function makeZnode(path: string, aclKey: number): ZnodeView {
  const stat = Buffer.alloc(60);
  const node = new ZnodeView();
  node.moveTo(
    toUnframedBytes(new JuteWriter().string(path).int(-1).long(BigInt(aclKey)).writeRawBytes(stat)),
    0,
  );
  return node;
}

test("reports the unusual ACL schemes that znodes use", () => {
  const summary = new TreeSummarizer();
  summary.onAcl(1, encodeAcl(["world", "anyone"], ["digest", "u:hash"], ["ip", "10.0.0.1"]));
  summary.onAcl(2, encodeAcl(["sasl", "clickhouse"], ["sasl", "admin"], ["x509", "CN=admin"]));
  summary.onAcl(3, encodeAcl(["kerberos", "nobody has it any more"]));
  for (const node of [makeZnode("/open", -1), makeZnode("/a", 1), makeZnode("/b", 2), makeZnode("/c", 2)])
    summary.onNode(node);
  const both = { count: 2, paths: ["/b", "/c"] };
  expect(summary.result().aclSchemes).toEqual(
    new Map([
      ["ip", { count: 1, paths: ["/a"] }],
      ["sasl", both],
      ["x509", both],
    ]),
  );
});
