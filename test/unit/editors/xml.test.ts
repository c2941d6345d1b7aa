/** Reads and sets ZooKeeper nodes in ClickHouse's XML, in the forms that occur in practice. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { applyEdits } from "../../../core/editors/edit";
import { decodeText, editBytes } from "../../../core/editors/text";
import { findEnsemble } from "../../../core/editors/xml/find-ensemble";
import { setZooKeeperNodes } from "../../../core/editors/xml/set-zookeeper-nodes";

const sample = readFileSync(join(__dirname, "samples/metrika.xml"));
const metrika = decodeText(sample).text;
const oldNodes = findEnsemble(metrika, "zookeeper-servers").nodes;
const newNodes = ["172.26.53.28", "172.26.64.167", "172.26.64.168"].map((host) => ({ host, port: 2182 }));
const five = [...newNodes, { host: "zk4", port: 2181 }, { host: "zk5", port: 2181 }];

const setNodes = (
  text: string,
  element: string,
  nodes: readonly { host: string; port: number; secure?: boolean }[],
) => applyEdits(text, setZooKeeperNodes(text, element, nodes));
const readHosts = (text: string, element: string) =>
  findEnsemble(text, element).nodes.map(({ host }) => host);
const wrapInEnsemble = (inner: string) => `<clickhouse><zookeeper>${inner}</zookeeper></clickhouse>`;

test("reads nodes in order", () => {
  expect(findEnsemble(metrika, "zookeeper-servers").nodes).toMatchObject([
    { host: "172.26.25.109", port: 2181, secure: false, index: "1" },
    { host: "172.26.25.110", port: 2181, secure: false, index: "2" },
    { host: "172.26.25.111", port: 2181, secure: false, index: "3" },
  ]);
});

test("replacing three nodes changes only their hosts and ports, not the same hosts elsewhere in the file", () => {
  const expected = metrika
    .replace("<host>172.26.25.109</host><!-- 机架", "<host>172.26.53.28</host><!-- 机架")
    .replace("172.26.25.110", "172.26.64.167")
    .replace("172.26.25.111", "172.26.64.168")
    .replaceAll("            <port>2181</port>", "            <port>2182</port>")
    .replace("\t    <port>2181</port>", "\t    <port>2182</port>");
  expect(setNodes(metrika, "zookeeper-servers", newNodes)).toBe(expected);
});

test.each([
  ["line feeds", sample],
  ["carriage returns", Buffer.from(metrika.replaceAll("\n", "\r\n"))],
  ["characters beyond U+FFFF", Buffer.from(metrika.replace("机架", "🙂🙂").trimEnd())],
  ["a byte order mark", Buffer.concat([Buffer.from([0xef, 0xbb, 0xbf]), sample])],
  ["bytes that are not UTF-8", Buffer.concat([sample, Buffer.from("<!-- \xd6\xd0\xce\xc4 -->", "latin1")])],
  ["both", Buffer.concat([Buffer.from([0xef, 0xbb, 0xbf]), sample, Buffer.from("<!-- \xd6 -->", "latin1")])],
])("repointing and reverting a file with %s restores its bytes", (_, bytes) => {
  const createNodeEditor = (nodes: readonly { host: string; port: number }[]) => (from: Buffer) =>
    editBytes(from, (text) => setZooKeeperNodes(text, "zookeeper-servers", nodes));
  const moved = createNodeEditor(newNodes)(bytes);
  expect(moved.equals(bytes)).toBe(false);
  expect(createNodeEditor(oldNodes)(moved).equals(bytes)).toBe(true);
  expect(createNodeEditor(newNodes)(createNodeEditor(oldNodes)(moved)).equals(moved)).toBe(true);
  expect(createNodeEditor(oldNodes)(bytes)).toBe(bytes);
});

test("growing from three nodes to five copies the last node, and shrinking again restores the bytes", () => {
  const grown = setNodes(metrika, "zookeeper-servers", five);
  expect(grown).toContain(
    '        <node index="4">\n            <host> zk4 </host>\n            <port>2181</port>\n        </node>\n' +
      '        <node index="5">\n            <host> zk5 </host>\n            <port>2181</port>\n        </node>\n' +
      "        <session_timeout_ms>",
  );
  expect(setNodes(grown, "zookeeper-servers", oldNodes)).toBe(metrika);
});

test("shrinking and growing again keeps comments and yields the same nodes", () => {
  const grown = setNodes(metrika, "zookeeper-servers", five);
  const shrunk = setNodes(setNodes(grown, "zookeeper-servers", [newNodes[0]!]), "zookeeper-servers", five);
  expect(readHosts(shrunk, "zookeeper-servers")).toEqual(five.map(({ host }) => host));
  expect(shrunk).toContain("<!-- 第三个节点 -->");
  expect(shrunk).toContain("<!-- 机架 A -->");
});

test("an added node copies neither comments nor server-specific settings", () => {
  const text = wrapInEnsemble(
    "\n  <node><host>a</host> <!-- rack 1 -->\n  <availability_zone>z1</availability_zone></node>\n",
  );
  expect(
    setNodes(text, "zookeeper", [
      { host: "a", port: 2181 },
      { host: "b", port: 2191 },
    ]),
  ).toBe(
    wrapInEnsemble(
      "\n  <node><host>a</host> <!-- rack 1 -->\n  <availability_zone>z1</availability_zone></node>" +
        "\n  <node><host>b</host><port>2191</port></node>\n",
    ),
  );
});

test("a name at the root wins over the same name below; a path reaches the other", () => {
  const text = metrika.replaceAll("cold-zookeeper-servers", "zookeeper");
  expect(readHosts(text, "zookeeper")).toEqual(["172.26.25.109"]);
  expect(readHosts(text, "auxiliary_zookeepers/zookeeper")).toEqual(["aux1"]);
  expect(readHosts(metrika, "zookeeper2")).toEqual(["aux2", "aux3"]);
});

test("numbered node elements and secure are kept for added nodes", () => {
  const grown = setNodes(metrika, "auxiliary_zookeepers/zookeeper2", [
    { host: "aux2", port: 2281 },
    { host: "aux3", port: 2281 },
    { host: "x", port: 2281 },
  ]);
  expect(grown).toContain("\n            <node3><host>x</host><port>2281</port><secure>1</secure></node3>\n");
});

test("an added node gets the next index, whatever other attributes hold", () => {
  const renderNode = (index: number, host: string) =>
    `<node note=' index="7">' myindex="1" index = '${index}'><host>${host}</host></node>`;
  const wanted = ["a", "b"].map((host) => ({ host, port: 2181 }));
  expect(setNodes(wrapInEnsemble(renderNode(9, "a")), "zookeeper", wanted)).toBe(
    wrapInEnsemble(renderNode(9, "a") + renderNode(10, "b")),
  );
});

test("secure is added on request, and removing it restores the bytes", () => {
  const secured = setNodes(
    metrika,
    "zookeeper-servers",
    oldNodes.map((oldNode) => ({ ...oldNode, secure: true })),
  );
  expect(secured).toContain("<port>2181</port>\n\t    <secure>1</secure>\n\t</node>");
  expect(findEnsemble(secured, "zookeeper-servers").nodes.every(({ secure }) => secure)).toBe(true);
  expect(setNodes(secured, "zookeeper-servers", oldNodes)).toBe(metrika);
});

test("CDATA stays CDATA, references are read, an attribute may hold anything", () => {
  const text = `<clickhouse><a b="<node" /></clickhouse>`;
  expect(() => findEnsemble(text, "zookeeper")).toThrow("[xml-malformed]");
  const cdata = `<clickhouse><a b="zookeeper>"/><zookeeper replace="1"><node><host><![CDATA[a]]></host></node></zookeeper></clickhouse>`;
  expect(setNodes(cdata, "zookeeper", [{ host: "b", port: 2181 }])).toBe(cdata.replace("[a]", "[b]"));
  expect(readHosts(wrapInEnsemble("<node><host>zk&#45;&#x31;</host></node>"), "zookeeper")).toEqual(["zk-1"]);
});

test.each(["</host><host>evil", "<!--", "a&b", "]]>", '"><incl', "&lt;", "a;b`$(reboot)`"])(
  "a host name %s stays data",
  (host) => {
    const text = setNodes(metrika, "zookeeper-servers", [{ host, port: 2181 }]);
    expect(readHosts(text, "zookeeper-servers")).toEqual([host]);
  },
);

test.each(["", " ", "a b", "a\nb", "a\0", "a\u200b", "\ud800"])("a host name %j is refused", (host) => {
  expect(() => setZooKeeperNodes(metrika, "zookeeper-servers", [{ host, port: 1 }])).toThrow(
    "[value-not-expressible]",
  );
});

test.each([0, 65536, 1.5, NaN])("port %p is refused", (port) => {
  expect(() => setZooKeeperNodes(metrika, "zookeeper-servers", [{ host: "a", port }])).toThrow(
    "[value-not-expressible]",
  );
});

test("the recorded config.xml is refused with the name of the element that holds its nodes", () => {
  const text = readFileSync(join(__dirname, "recorded/clickhouse-config-18.16.xml"), "utf8");
  expect(() => findEnsemble(text, "zookeeper")).toThrow("[nodes-elsewhere]");
  expect(() => findEnsemble(text, "zookeeper")).toThrow(/either here or in <zookeeper-servers>/);
  const filled = text.replace(
    '<zookeeper incl="zookeeper-servers" optional="true" />',
    "<zookeeper><node><host>a</host></node></zookeeper>",
  );
  const moved = setNodes(filled, "zookeeper", [{ host: "b", port: 2181 }]);
  expect(moved).toBe(filled.replace("<host>a</host></node>", "<host>b</host></node>"));
  expect(setNodes(moved, "zookeeper", [{ host: "a", port: 2181 }])).toBe(filled);
});

test("skips a document type with brackets in quotes and comments", () => {
  const text = `<?xml version="1.0"?>\n<!DOCTYPE clickhouse [<!-- [x], > --><!ELEMENT a (#PCDATA)>]>\n${wrapInEnsemble("<node><host>a</host></node>")}`;
  expect(setNodes(text, "zookeeper", [{ host: "b", port: 2181 }])).toBe(text.replace("<host>a", "<host>b"));
});

test("refuses a document type with ]> in a comment, which the library ends too early", () => {
  const text = `<!DOCTYPE clickhouse [<!-- ]> -->]>${wrapInEnsemble("<node><host>a</host></node>")}`;
  expect(() => findEnsemble(text, "zookeeper")).toThrow("[xml-malformed]");
});

const PACKAGED = '<zookeeper incl="zookeeper-servers" optional="true"/>';
const formatEnsemble = (host: string) => `<zookeeper><node><host>${host}</host></node></zookeeper>`;

test.each([
  ["above", (real: string) => PACKAGED + real],
  ["below", (real: string) => real + PACKAGED],
])("the packaged <zookeeper> without nodes is left alone %s the real one", (_, arrange) => {
  const format = (host: string) => `<clickhouse>${arrange(formatEnsemble(host))}</clickhouse>`;
  expect(setNodes(format("old"), "zookeeper", [{ host: "new", port: 2181 }])).toBe(format("new"));
});
