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
