import {
  findSpansOutsideSettings,
  readServers,
  setServers,
} from "../../../core/editors/connect-string/connect-string";
import type { Format } from "../../../core/editors/connect-string/find-setting";
import { applyEdits, maskSecrets } from "../../../core/editors/edit";

const OLD = "old1:2181,old2:2181";
const NEW = ["10.0.0.21:2182", "10.0.0.22:2182"];

/** Sample files in each format, in which `@` is a placeholder for the server list. */
const FILES: readonly (readonly [Format, string, string])[] = [
  [
    "properties",
    "zookeeper.connect",
    `# zookeeper.connect=${OLD}\r\na=b\r\nzookeeper.connect = @/kafka  \r\nc=d`,
  ],
  ["properties", "zk", "zk2=other:1\nzk @"],
  [
    "xml",
    "hbase.zookeeper.quorum",
    `<configuration><!-- <property><name>hbase.zookeeper.quorum</name><value>${OLD}</value></property> -->
  <property><name>hbase.rootdir</name><value>hdfs://a</value></property>
  <property>\n<value>\n  @\n</value><name> hbase.zookeeper.quorum </name></property></configuration>`,
  ],
  ["xml", "zk/servers", "<app><db><servers>db:1</servers></db><zk><servers>@/a/b</servers></zk></app>"],
  ["xml", "zkHost", '<solr><str name="host">h</str><str name="zkHost">@/solr</str></solr>'],
  ["yaml", "spring.zookeeper.connect", "connect: x\nspring:\n  zookeeper:\n    connect: @/app # note\n"],
  ["yaml", "high-availability.zookeeper.quorum", 'high-availability.zookeeper.quorum: "@"\n'],
  ["yaml", "a.b.c", "a: { b.c: '@/x', d: 1 }\n"],
  ["env", "ZK_HOST", `#ZK_HOST="${OLD}"\nOLD_ZK_HOST=x\nexport ZK_HOST="@/solr" # ZK_HOST=y\n`],
  ["env", "ZK", "ZK=@; export ZK\n"],
  ["env", "ZK", "ZK=@/$NAME"],
  ["env", "ZK", '[Service]\nEnvironment="ZK=@"\n'],
  ["env", "zk.hosts", 'OPTS="-Xmx1g -Dzk.hosts=@/a -DzkXhosts=b"\n'],
];

test.each(FILES)("%s, %s: only the servers change", (format, key, template) => {
  const before = template.replace("@", OLD);
  expect(readServers(before, { format, key })).toEqual(OLD.split(","));
  expect(applyEdits(before, setServers(before, { format, key }, NEW))).toBe(
    template.replace("@", NEW.join()),
  );
});

test("a properties file keeps its escapes, and may continue a line", () => {
  const place = { format: "properties", key: "zk" } as const;
  const text = "zk=old1\\:2181,\\\n   old2\\:2181/a\nb=c\n";
  expect(applyEdits(text, setServers(text, place, NEW))).toBe(
    "zk=10.0.0.21\\:2182,10.0.0.22\\:2182/a\nb=c\n",
  );
});

test.each<readonly [Format, string, string]>([
  ["properties", "#zk=a:1\n", "no setting zk"],
  ["properties", "zk=a:1\nzk=b:1\n", "zk is set more than once, on lines 1 and 2"],
  ["properties", "zk=\n", "not a connect string"],
  ["properties", "zk=zookeeper://hunter2:2181\n", "not a connect string"],
  ["xml", "<a><zk><host>a</host></zk></a>", "not a connect string"],
  ["xml", "<a><zk>a:1<!-- hunter2 --></zk></a>", "not a connect string"],
  ["xml", "<a><zk>hunter2</a>", "well-formed XML"],
  ["yaml", "zk: [a, b]\n", "not a connect string"],
  ["yaml", "zk: >-\n  a:1\n", "not a connect string"],
  ["yaml", "x: &x a:1\nzk: *x\n", "not a connect string"],
  ["yaml", "zk: a:1\nb: [hunter2\n", "well-formed YAML"],
  ["env", "zk=${zk:-a:1}\n", "not a connect string"],
  ["env", 'zk="a:1",$hunter2\n', "not a connect string"],
  ["env", 'zk="a:1 b:1"\n', "not a connect string"],
])("%s: %j is refused, and not quoted", (format, text, found) => {
  const setNewServers = () => setServers(text, { format, key: "zk" }, NEW);
  expect(setNewServers).toThrow(found);
  expect(setNewServers).not.toThrow("hunter2");
});

test("all but the setting is masked, also on its own line", () => {
  const text = 'DB=hunter2\nOPTS="-Dauth=hunter2 -Dzk=a:1/x -Dkey=hunter2"\n';
  const masked = maskSecrets(text, (all) => findSpansOutsideSettings(all, [{ format: "env", key: "zk" }]));
  expect(masked).toEqual(["******", "****** -Dzk=a:1/x ******", ""]);
});
