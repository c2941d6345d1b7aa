/** Follows the advice for notations that cannot be edited. */
import { readServers, setServers } from "../../../core/editors/connect-string/connect-string";
import { applyEdits } from "../../../core/editors/edit";

test.each([
  ["env", 'export zk="${ZK:-a:2181,b:2181}/app"\n'],
  ["env", "zk=${ZK-a:2181,b:2181}\n"],
  ["properties", "zk=${ZK:a:2181,b:2181}\n"],
  ["yaml", "zk: ${ZK:a:2181,b:2181}\n"],
  ["xml", '<solr><str name="zk">${ZK:a:2181,b:2181}</str></solr>'],
] as const)("a variable with a default in %s can be replaced with its servers: %j", (format, text) => {
  expect(() => readServers(text, { format, key: "zk" })).toThrow(
    /sets ZK .* replace the whole \$\{…\} with its default/,
  );
  expect(readServers(text.replace(/\$\{ZK:?-?|\}/g, ""), { format, key: "zk" })).toEqual([
    "a:2181",
    "b:2181",
  ]);
});

test.each([
  ["env", "servers"],
  ["env", "zookeeper.servers"],
  ["properties", "servers"],
] as const)("a TOML string that is declared as %s with the key %s can be edited as ini", (format, key) => {
  const text = '[zookeeper]\nservers = "a:2181,b:2181/app" # ours\n';
  expect(() => readServers(text, { format, key })).toThrow("set format: ini");
  expect(applyEdits(text, setServers(text, { format: "ini", key }, ["c:2181"]))).toBe(
    '[zookeeper]\nservers = "c:2181/app" # ours\n',
  );
});

test.each(['servers = ["a:2181"]', 'servers=["a:2181"]'])(
  "the TOML list %s is left to the forwarding",
  (text) => {
    expect(() => readServers(text, { format: "env", key: "servers" })).toThrow(/list of TOML.*forwarded/s);
  },
);

test("a key in several of Spring's profiles in one properties file needs its document", () => {
  const text = "zk=a:2181\r\n#---\r\nspring.config.activate.on-profile=test\r\nzk=a:2181\r\n";
  const place = { format: "properties", key: "zk" } as const;
  const edit = (document: number) => applyEdits(text, setServers(text, { ...place, document }, ["c:2181"]));
  expect(() => readServers(text, place)).toThrow(/documents 1 and 2.*set document/s);
  expect(edit(1)).toBe(text.replace("zk=a", "zk=c"));
  expect(edit(2)).toBe(text.replace("test\r\nzk=a", "test\r\nzk=c"));
});

test("a variable in a list of Compose can be edited as env", () => {
  const text = "services:\n  app:\n    environment:\n      - ZK=a:2181,b:2181\n";
  expect(() => readServers(text, { format: "yaml", key: "ZK" })).toThrow("set format: env");
  expect(applyEdits(text, setServers(text, { format: "env", key: "ZK" }, ["c:2181"]))).toBe(
    text.replace("a:2181,b:2181", "c:2181"),
  );
});
