/** Tests the defaults that an upgrade preserves, and which changes of the release are refused. */
import { ensembleSchema } from "../../../../core/zookeeper/config/args";
import { findVersionChangeObstacle } from "../../../../core/zookeeper/config/releases";
import { completeEnsembleArgs } from "../../../../core/zookeeper/discovery/complete-managed";
import type { EnsembleInput } from "../../inputs";
import { buildEnsembleInput } from "../samples";

const TLS = { secureClientPort: "2281", sslQuorum: "true" };
const JAAS = { jvm: { flags: ["-Djava.security.auth.login.config=/etc/jaas.conf"] } };

test.each<[string, string, Partial<EnsembleInput>, object]>([
  ["3.7.1", "3.9.4", {}, {}],
  ["3.7.1", "3.8.5", { zooCfg: TLS }, {}],
  ["3.9.4", "3.9.4", { zooCfg: TLS }, {}],
  ["3.9.5", "3.9.6", JAAS, { "fips-mode": "false" }],
  ["3.9.1", "3.9.4", { zooCfg: { secureClientPort: "2281" } }, { "ssl.enabledProtocols": "TLSv1.2" }],
  [
    "3.7.1",
    "3.9.4",
    { zooCfg: TLS },
    { "ssl.enabledProtocols": "TLSv1.2", "ssl.quorum.enabledProtocols": "TLSv1.2", "fips-mode": "false" },
  ],
  [
    "3.7.1",
    "3.9.4",
    { zooCfg: { ...TLS, "ssl.protocol": "TLSv1.3", "fips-mode": "true" } },
    { "ssl.quorum.enabledProtocols": "TLSv1.2" },
  ],
])("an ensemble that was installed with %s and runs %s with %j gets %j", (first, version, input, added) => {
  const written = ensembleSchema.parse(buildEnsembleInput({ ...input, version }));
  const { zooCfg } = completeEnsembleArgs(written, { origin: { version: first, connectString: "" } });
  expect(zooCfg).toEqual({ ...input.zooCfg, ...added });
});

test.each([
  ["3.7.1", "3.7.1", "3.9.4", undefined],
  ["3.7.1", "3.9.4", "3.7.1", undefined],
  ["3.9.4", "3.9.4", "3.8.5", "3.8.5 speaks only TLS 1.2"],
  ["3.7.1", "3.7.1", "3.6.4", "3.6.4 is not known to read"],
  ["3.7.1", "3.10.0", "3.9.4", "3.9.4 is not known to read"],
  ["3.5.9", "3.5.9", "3.9.4", "3.5.9 is too old"],
])("a TLS ensemble that was installed with %s, from %s to %s: %s", (firstVersion, from, to, obstacle) => {
  const found = findVersionChangeObstacle(new Map(Object.entries(TLS)), { firstVersion, from, to });
  expect(found?.slice(0, obstacle?.length)).toBe(obstacle);
});
