/** The checks of a new ensemble's certificates, with files that openssl has made. The hosts are fakes that have no files. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Host } from "../../core/host/contract";
import { ensembleSchema } from "../../core/zookeeper/config/args";
import { completeEnsembleArgs } from "../../core/zookeeper/discovery/complete-managed";
import { checkSecurity } from "../../core/zookeeper/security/check-security";
import { issueCertificate, createCertificateAuthority } from "../lab/security";
import { buildEnsembleInput, buildHostArgs } from "../unit/zookeeper/samples";

const directory = mkdtempSync(join(tmpdir(), "certificates-"));
const SERVER = { name: "zk-new1", address: "192.0.2.21" };
beforeAll(() => Promise.all(["ca", "other"].map((name) => createCertificateAuthority(directory, name))));
afterEach(() => jest.useRealTimers());
afterAll(() => rmSync(directory, { recursive: true }));

async function issueCertificateAndListProblems(
  issueOptions: Parameters<typeof issueCertificate>[3],
  { address = SERVER.address, days = 0 } = {},
): Promise<string[]> {
  await issueCertificate(
    { folder: directory, password: "unused" },
    "own",
    [{ ...SERVER, address }],
    issueOptions,
  );
  jest.useFakeTimers({ now: Date.now() + days * 86_400_000, advanceTimers: true });
  const given = buildEnsembleInput({
    hosts: buildHostArgs([SERVER.name], SERVER.address),
    zooCfg: {
      sslQuorum: true,
      "ssl.quorum.keyStore.location": "/etc/own.pem",
      "ssl.quorum.trustStore.location": "/etc/ca.pem",
    },
    files: Object.fromEntries(
      ["own", "ca"].map((name) => [
        name,
        { path: `/etc/${name}.pem`, localPath: `${directory}/${name}.pem` },
      ]),
    ),
  });
  const host = { ...SERVER, query: async () => [] } as unknown as Host;
  const problems = await checkSecurity(
    { host: () => host, hostNames: [] },
    completeEnsembleArgs(ensembleSchema.parse(given)),
  );
  return problems.map(({ found, message }) => found ?? message);
}

test("accepts a certificate for the host that the trusted authority has signed", async () =>
  expect(await issueCertificateAndListProblems({})).toEqual([]));

test.each([
  ["valid only from", {}, { days: 31 }],
  ["valid only from", {}, { days: -1 }],
  ["and not for 192.0.2.21", {}, { address: "192.0.2.22" }],
  ["signed by nobody in the trust store", { authority: "other" }, {}],
  ["without the extended key usage clientAuth", { usage: "serverAuth" }, {}],
])("refuses a certificate that is %s", async (words, issueOptions, overrides) => {
  expect(await issueCertificateAndListProblems(issueOptions, overrides)).toEqual([
    expect.stringContaining(words),
  ]);
});
