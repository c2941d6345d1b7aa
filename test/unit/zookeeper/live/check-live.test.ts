/** If an ensemble cannot be followed live, we say so before anything is changed. */
import type { Sample, TreeSummary } from "../../../../core/zookeeper/files/tree-summary";
import { checkQuorumPorts, checkQuotas, checkTree } from "../../../../core/zookeeper/live/check-live";
import type { EnsembleInput } from "../../inputs";
import { ensembleOf } from "../../../../core/zookeeper/ensemble-of";
import { configOf, ensemble, existing, hosts, serving } from "../samples";
import { parseExisting } from "../../inputs";

const source = ensembleOf("source", parseExisting(existing));

function found(config: Record<string, string> = {}, mode: "leader" | "standalone" = "leader") {
  const leader = serving(source, "zk-old1", mode, { config: configOf(config) });
  return { servers: [leader], leader: leader.server };
}

const some = (...paths: string[]): Sample => ({ count: paths.length, paths });
const plain: TreeSummary = {
  ...{ znodes: 4, dataBytes: 0, digest: "0", aclDigest: "0", maxZxid: 1n, sessions: 0 },
  ...{ largest: { path: "/", bytes: 0 }, ephemerals: some("/held"), missingAcls: some() },
  ...{ containers: some(), ttls: some(), ttls353: some(), aclSchemes: new Map() },
};
const withScheme = (scheme: string) => ({ ...plain, aclSchemes: new Map([[scheme, some("/secret")]]) });

test("two ordinary ensembles can follow each other", () => {
  expect(checkQuorumPorts(found(), ensemble())).toEqual([]);
  expect(checkQuotas(found(), ensemble())).toEqual([]);
  expect(checkTree("zk-old1", plain, ensemble())).toEqual([]);
});

test.each<[string, ReturnType<typeof found>, Partial<EnsembleInput>, string, string]>([
  ["stands alone", found({}, "standalone"), {}, "zk-old1", "a standalone server"],
  ["has TLS between its servers", found({ sslQuorum: "true" }), {}, "zk-old1", "sslQuorum=true"],
  [
    "asks its followers for a login",
    found({ "quorum.auth.serverRequireSasl": "true" }),
    {},
    "zk-old1",
    "quorum.auth.serverRequireSasl=true",
  ],
  ["will have TLS", found(), { zooCfg: { sslQuorum: "true" } }, "target", "sslQuorum=true"],
  [
    "will have TLS by a flag",
    found(),
    { jvm: { flags: ["-Dzookeeper.sslQuorum=true"] } },
    "target",
    "sslQuorum=true",
  ],
  ["will be one server", found(), { hosts: hosts(["zk-new1"], "10.0.0.21") }, "target", "one host"],
])("an ensemble that %s is refused", (_, facts, target, where, what) => {
  expect(checkQuorumPorts(facts, ensemble(target))).toEqual([
    expect.objectContaining({ where, found: what, fix: "Use strategy snapshot." }),
  ]);
});

test("quotas that the target alone enforces are refused", () => {
  const target = ensemble({ zooCfg: { enforceQuota: "true" } });
  expect(checkQuotas(found(), target)).toHaveLength(1);
  expect(checkQuotas(found({ enforceQuota: "true" }), target)).toEqual([]);
});

test.each(["containers", "ttls", "ttls353"] as const)(
  "znodes that end by a clock are refused: %s",
  (kind) => {
    expect(checkTree("zk-old1", { ...plain, [kind]: some("/lock") }, ensemble())).toEqual([
      expect.objectContaining({
        found: expect.stringMatching(/^1 (container|TTL) znodes, for example \/lock$/),
      }),
    ]);
  },
);

test.each<[string, Partial<EnsembleInput>, number]>([
  ["sasl", {}, 1],
  ["x509", {}, 1],
  [
    "sasl",
    { zooCfg: { "authProvider.1": "org.apache.zookeeper.server.auth.SASLAuthenticationProvider" } },
    0,
  ],
  [
    "sasl",
    { zooCfg: { "authProvider.1": "org.apache.zookeeper.server.auth.X509AuthenticationProvider" } },
    1,
  ],
  ["x509", { zooCfg: { secureClientPort: "2281" } }, 0],
])("ACLs of the scheme %s need a provider on the target: %j", (scheme, target, problems) => {
  expect(checkTree("zk-old1", withScheme(scheme), ensemble(target))).toHaveLength(problems);
});
