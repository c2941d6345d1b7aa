/** The preflight refuses a live move between ensembles that cannot replicate, before anything is changed. */
import type { Sample, TreeSummary } from "../../../../core/zookeeper/protocol/files/tree-summary";
import {
  checkQuorumPort,
  checkQuotas,
  checkSchemes,
  whyCannotFollow,
} from "../../../../core/migration/preflight/check-live";
import type { EnsembleInput } from "../../inputs";
import { ensembleOf } from "../../../../core/zookeeper/server/ensemble-of";
import { configOf, ensemble, existing, hosts, serving } from "../samples";
import { parseExisting } from "../../inputs";

const source = ensembleOf("source", parseExisting(existing));

function found(config: Record<string, string> = {}) {
  const leader = serving(source, "zk-old1", "leader", { config: configOf(config) });
  return { servers: [leader], leader: leader.server };
}

const some = (...paths: string[]): Sample => ({ count: paths.length, paths });
const plain: TreeSummary = {
  ...{ znodes: 4, dataBytes: 0, digest: "0", aclDigest: "0", maxZxid: 1n, sessions: 0 },
  ...{ largest: { path: "/", bytes: 0 }, ephemerals: some("/held"), missingAcls: some() },
  ...{ containers: some(), ttls: some(), ttls353: some(), aclSchemes: new Map() },
};
const withScheme = (scheme: string) => ({ ...plain, aclSchemes: new Map([[scheme, some("/secret")]]) });

test("two ordinary ensembles can replicate each other", () => {
  expect(checkQuorumPort(ensemble())).toEqual([]);
  expect(checkQuotas(found(), ensemble())).toEqual([]);
  expect(checkSchemes("zk-old1", plain, ensemble())).toEqual([]);
});

test("a target with one server is refused", () => {
  expect(checkQuorumPort(ensemble({ hosts: hosts(["zk-new1"], "10.0.0.21") }))).toEqual([
    expect.objectContaining({ where: "target", found: "one host", fix: "Use strategy snapshot." }),
  ]);
});

test("a standalone source cannot replicate in a rollback", () => {
  expect(whyCannotFollow(source)).toBeUndefined();
  expect(whyCannotFollow(source.only(["zk-old1"]))).toContain("single server");
});

test("quotas that the target alone enforces are refused", () => {
  const target = ensemble({ zooCfg: { enforceQuota: "true" } });
  expect(checkQuotas(found(), target)).toHaveLength(1);
  expect(checkQuotas(found({ enforceQuota: "true" }), target)).toEqual([]);
});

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
  expect(checkSchemes("zk-old1", withScheme(scheme), ensemble(target))).toHaveLength(problems);
});
