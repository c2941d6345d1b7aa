/** Which releases let their servers log in to each other with DIGEST-MD5. The host is a fake that has no files. */
import type { Host } from "../../../../core/host/contract";
import { checkSecurity } from "../../../../core/zookeeper/security/check-security";
import { JAAS } from "../../../../core/zookeeper/config/settings";
import { buildEnsembleArgs, buildHostArgs } from "../samples";

const MODULE = 'org.apache.zookeeper.server.auth.DigestLoginModule required username="peer" password="x";';
const jaas = { path: "/etc/jaas.conf", text: `QuorumServer { ${MODULE} }; QuorumLearner { ${MODULE} };` };
const host = { name: "zk-new1", query: async () => [] } as unknown as Host;

test.each([
  ["3.7.1", {}, false],
  ["3.8.5", {}, false],
  ["3.8.4", { "fips-mode": true }, false],
  ["3.8.5", { "fips-mode": true }, true],
  ["3.9.3", {}, false],
  ["3.9.4", {}, true],
  ["3.9.4", { "fips-mode": false }, false],
  ["3.9.4", { "quorum.auth.enableSasl": false }, false],
])("%s with %j is refused: %s", async (version, more, isRefused) => {
  const args = buildEnsembleArgs({
    hosts: buildHostArgs([host.name], "192.0.2.21"),
    zooCfg: { "quorum.auth.enableSasl": true, ...more },
    jvm: { flags: [`${JAAS}=${jaas.path}`] },
    files: { jaas },
  });
  const problems = await checkSecurity({ host: () => host, hostNames: [] }, { ...args, version });
  expect(problems.map(({ code }) => code)).toEqual(isRefused ? ["digest-in-fips-mode"] : []);
});
