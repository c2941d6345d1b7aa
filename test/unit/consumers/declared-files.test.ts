/** Each declared file is read as its own program reads it, in the format that its name gives, and keeps its form. */
import { parse as parseProperties } from "dot-properties";
import * as fc from "fast-check";
import { parse as parseIni } from "ini";
import { diffConfigFile } from "../../../core/consumers/config-files";
import type { GenericArgs } from "../../../core/consumers/generic/args";
import { listDeclaredFiles } from "../../../core/consumers/generic/files";

const OLD = "192.0.2.11:2181,192.0.2.12:2181";
const NEW = "192.0.2.21:2181,192.0.2.22:2181";

type Entry = GenericArgs["files"][number];

function edit(entry: Entry, text: string, servers = NEW, impliedPort?: string): string {
  const [file] = listDeclaredFiles({ files: [{ ...entry, path: `/etc/${entry.path}` }] });
  return String(
    file!.withPortOptions!({ impliedPort }).write(Buffer.from(text), entry.key, servers.split(",")),
  );
}

const property = (name: string, value: string, more = "") =>
  `<property><name>${name}</name><value>${value}</value>${more}</property>`;
const site = (...properties: string[]) => `<configuration>\n${properties.join("\n")}\n</configuration>\n`;

/** `@` stands for the servers. */
const FILES: readonly (readonly [string, string, string])[] = [
  ["a.ini", "hosts", "[zookeeper]\n;hosts=192.0.2.11:2181\nhosts = @\n"],
  ["a.ini", "zookeeper.hosts", "[db]\nhosts = db:1\n[ ZooKeeper ] ; ours\n  Hosts: @/a ; note\n  port = 1\n"],
  ["A.INI", "hosts", 'hosts = "@" # note\n'],
  ["a.ini", "ZK", '[program:a]\n;environment=ZK="old:1"\nenvironment=A="b",ZK="@",C="d"\n'],
  ["a.ini", "zk", "[program:a]\ncommand=java -Dzk=@ Main\n"],
  ["a.toml", "zk.servers", "[zk]\nservers = '@'\n"],
  [
    "a.json",
    "zk.hosts",
    '{\n\t// "zk": {"hosts": "old:1"},\n\t"hosts": "db:1",\n\t"zk": { "hosts": "@/a", },\n}\n',
  ],
  ["a.json", "clusters.zk", '{"clusters":[{"zk":"zk://@"}]}'],
  ["a.json", "zk", '{"args": ["-Dzk=@", "-Xmx1g"]}'],
  ["a.properties", "zk", "# the servers\nzk=localhost:2181\nbroker.id=1\nzk=@\n"],
  [
    "flink-conf.yaml",
    "ha.quorum",
    "ha.quorum: old:1\nha.quorum : @ # note\nrest.cors.origin: *\nha.quorum:x\nha.quorum: \n",
  ],
  ["a.yml", "zk", "zk: >-\n  @\nb: c\n"],
  ["core-site.xml", "zk", site(property("zk", "old:1"), property("zk", "@"), property("zk", ""))],
  ["core-site.xml", "zk", site(property("zk", "@", "<final>true</final>"), property("zk", "other:1"))],
  ["a.xml", "zk", "<a><zk> <!-- old:1 --> <![CDATA[@/a]]></zk></a>"],
  ["a.service", "ZK", "[Service]\n; Environment=ZK=old:1\nEnvironment=ZK=@ B=c\n"],
  ["a.conf", "zk", "// zk=old:1\n! zk=old:1\nzk=@ # note\n"],
  ["default/app", "ZK", 'case $1 in\n  *) ZK="@" ;;\nesac\n'],
];

describe.each(FILES)("%s, %s, %j", (path, key, template) => {
  test.each<[string, (text: string) => string]>([
    ["as it is", (text) => text],
    ["with CRLF", (text) => text.replaceAll("\n", "\r\n")],
    ["with a byte order mark", (text) => `\ufeff${text}`],
    ["with blanks at the ends of its lines", (text) => text.replaceAll("\n", " \t\n")],
    ["with empty lines", (text) => text.replaceAll("\n", "\n\n")],
    ["without its last line feed", (text) => text.trimEnd()],
  ])("changes only in its servers %s", (_, vary) => {
    const text = vary(template);
    expect(edit({ path, key }, text.replace("@", OLD))).toBe(text.replace("@", NEW));
  });
});

test.each([
  ["a.properties", `zk=${OLD},\n`, `zk=${NEW}\n`],
  ["a.properties", "zk=a:2181 , b:2181/orders\n", `zk=${NEW}/orders\n`],
  ["a.sh", 'zk="a:2181, b:2181"\n', `zk="${NEW}"\n`],
  ["a.ini", "[a]\nzk =\n  a:2181,\n  b:2181\nb = c\n", `[a]\nzk =\n  ${NEW}\nb = c\n`],
  [
    "a.json",
    '{"zk": [\n  "a:2181" // first\n]}',
    '{"zk": [\n  "192.0.2.21:2181", "192.0.2.22:2181" // first\n]}',
  ],
  [
    "a.json",
    '{"zk": ["a:1", "b:1", /* c, d */ "c:1"]}',
    '{"zk": ["192.0.2.21:2181", "192.0.2.22:2181" /* c, d */ ]}',
  ],
])("%s: %j becomes %j", (path, before, after) => {
  expect(edit({ path, key: "zk" }, before)).toBe(after);
});

describe("a list without ports", () => {
  const [QUORUM, PORT] = ["hbase.zookeeper.quorum", "hbase.zookeeper.property.clientPort"];
  const hbase = (hosts: string, port: string) => site(property(QUORUM, hosts), property(PORT, port));

  test.each([
    ["hbase-site.xml", QUORUM, hbase("a,b", "2181"), "x:2181,y:2181", hbase("x,y", "2181")],
    ["hbase-site.xml", QUORUM, hbase("a,b", "2182"), "x:2181,y:2181", hbase("x,y", "2181")],
    ["hbase-site.xml", QUORUM, hbase("a,b", "2181"), "[fd00::1]:2181", hbase("[fd00::1]:2181", "2181")],
    ["hbase-site.xml", QUORUM, hbase("a,b", "${port}"), "x:2182", hbase("x:2182", "${port}")],
    ["a.sh", "ZK_HOSTS", "ZK_HOSTS=a,b\nZK_PORT=2181\n", "x:2182", "ZK_HOSTS=x\nZK_PORT=2182\n"],
    [
      "a.json",
      "zk.hosts",
      '{"zk":{"hosts":["a"],"port":1}}',
      "x:2,y:2",
      '{"zk":{"hosts":["x", "y"],"port":2}}',
    ],
    ["a.properties", "zk", "zk=a,b/app", "x:2181,y:2181", "zk=x,y/app"],
    ["a.properties", "zk", "zk=a,b/app", "x:2182,y:2182", "zk=x:2182,y:2182/app"],
    ["a.properties", "zk", "zk=a,b:2181", "x:2181,y:2181,z:2181", "zk=x,y,z:2181"],
  ])("in %s, %s: %j with %s becomes %j", (path, key, before, servers, after) => {
    expect(edit({ path, key }, before, servers)).toBe(after);
  });

  test("gets ports only if they change, where the program takes its port from elsewhere", () => {
    const editFrom2182 = (servers: string) =>
      edit({ path: "a.properties", key: "zk" }, "zk=a", servers, "2182");
    expect([editFrom2182("x:2182"), editFrom2182("x:2181")]).toEqual(["zk=x", "zk=x:2181"]);
  });
});

test.each<[string, NonNullable<Entry["format"]>]>([
  ["zk=192.0.2.11:2181 ,192.0.2.12:2181/orders\n", "properties"],
  ["zk=a:2181, b:2181\n", "properties"],
  ["zk=a:2181,\\\n  b:2181\n", "properties"],
  ["[a]\nzk=a:2181,\n  b:2181\n", "ini"],
  ["[a]\n;zk=a:2181\nzk = a:2181,b:2181\n", "ini"],
  ["[a]\nzk=a:2181\n[b]\nother=1\n[a]\n", "env"],
  ['{"zk": "a:2181"}', "json"],
  ["<a><zk>a:2181</zk></a>", "xml"],
])("%j under an unknown name is read as %s, or asks for that", (text, format) => {
  const editAs = (declared?: Entry["format"]) => edit({ path: "a.conf", key: "zk", format: declared }, text);
  expect(editAs(format)).toContain(NEW);
  expect(editAs(format)).not.toMatch(/b:2181|192\.0\.2\.1/);
  if (format === "env") expect(editAs()).toBe(editAs(format));
  else expect(() => editAs()).toThrow(`format: ${format}`);
});

test.each([
  ["a.conf", "zk=a:1\nzk = b:1\n", "depends on the format whether line 2 sets zk"],
  [
    "a.conf",
    "zk=a:1\nzk=b:1\n",
    "on lines 1 and 2. Remove those that are not used. If the file is properties",
  ],
  ["a.conf", "zk=a:1 b:1\n", "not a connect string"],
  ["a.conf", "zk=a b\n", "not a connect string"],
  ["a.sh", "zk=a:1\nzk+=,b:1\n", "on lines 1 and 2"],
  ["a.sh", "#!/bin/sh\rzk=a:1\r", "carriage returns alone"],
  ["a.ini", "[a]\nzk=a:1\n[b]\nzk=b:1\n", "set key to SECTION.zk"],
  ["a.ini", "[a]\n; zk = a:1\n", "Line 2 has it, but is a comment"],
  ["a.ini", "[a]\nzk = a:1, ; first\n  b:1\n", "not a connect string"],
  ["a.properties", "\ufeffzk=a:1\n", "byte order mark"],
  ["a.yaml", "a: b\rzk: a:1\r", "carriage returns alone"],
  ["a.yaml", "a:\u00a0b\nzk: a:1\n", "no-break space"],
  ["a.ini", "[a]\nport = 1 ; zk=a:1\n", "has no setting zk"],
  ["a.json", '{"url": "http://a" /* -Dzk=a:1 */}', "has no setting zk"],
  ["a.properties", "ZK=a:1\n", "Line 1 has ZK, but upper and lower case differ"],
  ["a.properties", "z\0k\0=\0a\0", "UTF-16"],
  ["a.json", '{"zk": "a:1",\n"zk": "b:1"}', "on lines 1 and 2"],
  ["a.json", '{"zk": "a:1",\n hunter2}', "not well-formed JSON: line 2"],
])("%s: %j is refused with its cause", (path, text, cause) => {
  expect(() => edit({ path, key: "zk" }, text)).toThrow(cause);
  expect(() => edit({ path, key: "zk" }, text)).not.toThrow("hunter2");
});

test("a diff of JSON shows no comment and no other value", () => {
  const [file] = listDeclaredFiles({ files: [{ path: "/a.json", key: "zk" }] });
  const before = Buffer.from('{"pin": "hunter2", "zk": ["a:1" /* hunter2 */]}');
  expect(diffConfigFile(file!, before, file!.write(before, "zk", ["x:2"])).slice(3, 4)).toEqual([
    '-****** "zk": ["a:1" ******]******',
  ]);
});

/** A format's syntax, and a reader that shares no code with the editor's search. */
interface Syntax {
  readonly comments: readonly string[];
  readonly separators: readonly string[];
  readonly quotes: readonly string[];
  read?(text: string): unknown;
}

const SYNTAXES: Readonly<Record<string, Syntax>> = {
  "a.properties": {
    comments: ["#", "!"],
    separators: ["=", " = ", ":", " "],
    quotes: [""],
    read: (text) => parseProperties(text)["zk"],
  },
  "a.ini": {
    comments: [";", "#"],
    separators: ["=", " = "],
    quotes: ["", '"'],
    read: (text): unknown => parseIni(text)["zk"],
  },
  "flink-conf.yaml": { comments: ["#"], separators: [": ", " :  "], quotes: [""] },
  "a.yaml": { comments: ["#"], separators: [": "], quotes: ["", '"', "'"] },
  "a.conf": { comments: ["#", ";", "//"], separators: ["="], quotes: ["", '"', "'"] },
};

const serversArbitrary = fc
  .array(fc.oneof(fc.domain(), fc.ipV4()), { minLength: 1, maxLength: 5 })
  .map((hosts) => hosts.map((host) => `${host}:2181`).join());

test.each(Object.entries(SYNTAXES))("an edit of a random %s changes nothing else", async (path, syntax) => {
  const assignment = (names: readonly string[]) =>
    fc
      .tuple(
        fc.constantFrom(...names),
        fc.constantFrom(...syntax.separators),
        fc.constantFrom(...syntax.quotes),
      )
      .map(
        ([name, separator, quote]) =>
          (value: string) =>
            `${name}${separator}${quote}${value}${quote}`,
      );
  const otherLine = fc.oneof(
    fc.constant(""),
    assignment(["zk2", "old_zk", "a.zk", "名"]).map((write) => write(OLD)),
    fc
      .tuple(
        fc.constantFrom("", "  "),
        fc.constantFrom(...syntax.comments),
        fc.constantFrom("", " ", " it's "),
        assignment(["zk"]),
      )
      .map(([indent, marker, gap, write]) => `${indent}${marker}${gap}${write(OLD)}`),
  );
  const inputs = fc.record({
    above: fc.array(otherLine),
    below: fc.array(otherLine),
    write: assignment(["zk"]),
    chroot: fc.constantFrom("", "/a/b"),
    lineEnding: fc.constantFrom("\n", "\r\n"),
    old: serversArbitrary,
    wanted: serversArbitrary,
  });
  await fc.assert(
    fc.property(inputs, ({ above, below, write, chroot, lineEnding, old, wanted }) => {
      const render = (servers: string) => [...above, write(servers + chroot), ...below].join(lineEnding);
      const edited = edit({ path, key: "zk" }, render(old), wanted);
      expect(edited).toBe(render(wanted));
      if (syntax.read) expect(syntax.read(edited)).toBe(wanted + chroot);
    }),
    { seed: 148 },
  );
});

test("an edit of random JSON or XML changes nothing else", async () => {
  const inputs = fc.tuple(
    fc.jsonValue({ maxDepth: 3 }),
    fc.constantFrom("", "  ", "\t"),
    serversArbitrary,
    serversArbitrary,
  );
  await fc.assert(
    fc.property(inputs, ([other, indent, old, wanted]) => {
      const toJson = (servers: string) =>
        JSON.stringify({ before: other, zk: { hosts: servers }, after: other }, null, indent);
      expect(edit({ path: "a.json", key: "zk.hosts" }, toJson(old), wanted)).toBe(toJson(wanted));
      const escaped = encodeURIComponent(JSON.stringify(other));
      const toXml = (servers: string) =>
        site(
          `<!-- ${property("zk", old).replaceAll("--", "")} -->`,
          property("zk", indent + servers + indent),
          property("a", escaped),
        );
      expect(edit({ path: "a.xml", key: "zk" }, toXml(old), wanted)).toBe(toXml(wanted));
    }),
    { seed: 148 },
  );
});
