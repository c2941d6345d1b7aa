/** Reads the nodes of a ZooKeeper ensemble in ClickHouse's YAML, and changes them without touching any other text. */
import { applyEdits } from "../../../core/editors/edit";
import { findYamlEnsemble, listYamlEnsembles } from "../../../core/editors/yaml/find-ensemble";
import { setYamlNodes } from "../../../core/editors/yaml/set-zookeeper-nodes";

const BLOCK = `# who runs this: 运维
zookeeper:
  session_timeout_ms: 30000   # half a minute
  node:
    # the old room
    - host: 10.0.0.1
      port: 2181   # plain
    - host: "10.0.0.2"
      port: 2181
  identity: user:password
logger:
  level: warning
`;

const buildNode = (host: string, port = 2181) => ({ host, port });
const setNodes = (text: string, wanted: readonly { host: string; port: number }[], element = "zookeeper") =>
  applyEdits(text, setYamlNodes(text, element, wanted));

test("only the characters of hosts and ports change; the old nodes give the old text back", () => {
  const moved = setNodes(BLOCK, [buildNode("10.0.1.1"), buildNode("zk-new2", 2182)]);
  expect(moved).toBe(
    BLOCK.replace("10.0.0.1", "10.0.1.1")
      .replace("10.0.0.2", "zk-new2")
      .replace('"\n      port: 2181', '"\n      port: 2182'),
  );
  expect(setNodes(moved, [buildNode("10.0.0.1"), buildNode("10.0.0.2")])).toBe(BLOCK);
  expect(setYamlNodes(BLOCK, "zookeeper", [buildNode("10.0.0.1"), buildNode("10.0.0.2")])).toEqual([]);
});

test.each([
  ["a list over lines", BLOCK],
  ["a list in one line", "zookeeper: {node: [{host: 10.0.0.1, port: 2181}, {host: 10.0.0.2, port: 2181}]}\n"],
  ["items in braces", "zookeeper:\n  node:\n  - {host: a, port: 2181}\n  - {host: b, port: 2181}\nnext: 1\n"],
  ["a file without a last line feed", "zookeeper:\n  node:\n    - host: a\n      port: 2181"],
  ["line feeds of Windows", "zookeeper:\r\n  node:\r\n    - host: a\r\n      port: 2181\r\nnext: 1\r\n"],
])("nodes can be added to and removed from %s", (_, text) => {
  for (const wanted of [
    [buildNode("n1"), buildNode("n2", 2182), buildNode("n3"), buildNode("n4")],
    [buildNode("n1")],
  ])
    expect(findYamlEnsemble(setNodes(text, wanted), "zookeeper")).toMatchObject(wanted);
});

test.each(["\n", "\r\n"])(
  "a repeated key `node` is one server each, with the line ending %j",
  (lineEnding) => {
    const write = (hosts: readonly string[]) =>
      [
        "zookeeper:",
        ...hosts.flatMap((host) => ["  node:", `    host: ${host}`, "    port: 2181"]),
        "a: 1",
        "a: 2",
        "",
      ].join(lineEnding);
    for (const hosts of [["x"], ["x", "y"], ["x", "y", "z"]])
      expect(
        setNodes(
          write(["a", "b"]),
          hosts.map((host) => buildNode(host)),
        ),
      ).toBe(write(hosts));
  },
);

test.each(["", "# nothing\n", "---\n"])("%j has no ensemble", (text) => {
  expect(listYamlEnsembles(text).size).toBe(0);
});

test("a second ensemble is named by its path", () => {
  const text =
    "auxiliary_zookeepers:\n  cold:\n    node: [{host: a, port: 1}]\nzookeeper:\n  node: [{host: a, port: 1}]\n";
  expect(setNodes(text, [buildNode("b", 2)], "auxiliary_zookeepers/cold")).toBe(
    text.replace("host: a, port: 1", "host: b, port: 2"),
  );
});

test("an address that YAML would read as something else is quoted", () => {
  const text = "zookeeper:\n  node:\n    - host: a\n      port: 2181\n";
  expect(setNodes(text, [buildNode("fe80::1")])).toContain('host: "fe80::1"');
});

test.each([
  ["zookeeper: [\n", /^the file is not well-formed YAML: line \d+: /],
  ["zookeeper:\n  root: /x\nzookeeper:\n  node: [{host: a}]\n", /more than once, on lines 1 and 3/],
  ["zookeeper:\n  node: [{host: a, host: b}]\n", /host twice/],
  ["- a\n", /no mapping at the top/],
  ["zookeper:\n  node: [{host: a, port: 1}]\n", /no element <zookeeper>.*in this file: zookeper/],
  ["zookeeper:\n  '@incl': zk\n", /incl="zk"/],
  ["zookeeper:\n  root: /x\n", /has no <node>/],
  ["zookeeper:\n  node: [{port: 1}]\n", /a node without host/],
  ["zookeeper:\n  node: {host: a, port: 1}\n", /2 servers for 1 nodes that are not a list/],
])("%j is refused", (text, message) => {
  expect(() => setYamlNodes(text, "zookeeper", [buildNode("n1"), buildNode("n2")])).toThrow(message);
});
