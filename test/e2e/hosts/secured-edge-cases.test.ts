/** Tests unusual or misconfigured SASL and TLS set-ups. Each must migrate, or be refused before writes pause. */
import { copyFileSync, readFileSync } from "node:fs";
import { join } from "node:path";
import type { Arguments } from "../../lab/arguments";
import { findForwardingLeftovers } from "../../lab/forwarding";
import { filterByRole } from "../../lab/layout";
import {
  issueCertificate,
  runKadmin,
  createCertificateAuthority,
  SECURITY_DIR,
  type SecurityKind,
} from "../../lab/security";
import { Witness } from "../clients/real-clients";
import {
  expectAuthenticatedSessionIntact,
  getUnauthenticatedReadError,
  getLabSecurity,
  buildSecuredConnectString,
} from "../clients/secured";
import { discoverMigrationArgs, runPreview } from "../direct/discovered";
import { Scene } from "../direct/scene";

let scene: Scene;
let client: Witness | undefined;
afterEach(() => client?.kill());

function useSecuredLab(security: SecurityKind, sourceVersion?: string): void {
  beforeAll(async () => {
    scene = await Scene.openWithoutTarget({
      scenario: "apps",
      security,
      sourceVersion,
      metrics: false,
    });
  });
  afterAll(() => scene.close());
}

type File = { path: string; localPath?: string; text?: string };

function buildRawArgs(
  options: object = {},
  change: (files: Record<string, File>, args: Arguments) => unknown = () => undefined,
): Arguments {
  return scene.buildRawArgs((args) => {
    Object.assign(args, { strategy: "live", acceptForeignClients: true, ...options });
    args.target["startsWithData"] = true;
    change(args.target["files"] as Record<string, File>, args);
  });
}

const getPreviewRefusalText = async (...args: Parameters<typeof buildRawArgs>) =>
  (await runPreview(buildRawArgs(...args))).refused;
const getLocalSecurityPath = (name: string) => join(getLabSecurity(scene.lab).folder, name);

/**
 * Migrates and rolls back.
 * @param between runs while the target is active
 */
async function expectMigrationAndRollbackSucceed(
  given: Arguments,
  between: () => Promise<unknown>,
): Promise<void> {
  expect((await runPreview(given)).refused).toBe("");
  const args = await discoverMigrationArgs(given);
  await scene.installTarget(args.target);
  expect((await scene.up(args)).failed).toBe("");
  await between();
  expect((await scene.destroy(args)).failed).toBe("");
}

describe("DIGEST-MD5", () => {
  useSecuredLab("digest", "3.6.4");

  test("a JAAS file that is missing, has another password, or would replace a file of the host is refused", async () => {
    const { password } = getLabSecurity(scene.lab);
    expect(await getPreviewRefusalText({}, (files) => delete files["jaas-conf"])).toMatch(
      /zk-new1[^:]*:.*jaas.conf.*\[security-file-missing\]/,
    );
    const text = readFileSync(getLocalSecurityPath("zk-new1.jaas"), "utf8").replace(password, "another");
    const refused = await getPreviewRefusalText(
      {},
      (files) => (files["jaas-conf"] = { path: `${SECURITY_DIR}/jaas.conf`, text }),
    );
    expect(refused).toContain("[logins-differ]");
    expect(refused).not.toContain(password);
    expect(
      await getPreviewRefusalText({}, (files) => (files["other"] = { path: "/etc/hosts", text: "" })),
    ).toContain("[file-belongs-to-host]");
  });

  test("ensembles that require a login move, and still require it", async () => {
    await scene.restartSourceWithSettings({
      settings: ["sessionRequireClientSASLAuth=true", "4lw.commands.whitelist=*"],
    });
    await expectMigrationAndRollbackSucceed(buildRawArgs(), async () => {
      client = await Witness.startAuthenticatedClient(
        scene.lab,
        buildSecuredConnectString(scene.lab, "new", "old"),
      );
      await expectAuthenticatedSessionIntact(scene.lab, client);
      expect(await getUnauthenticatedReadError(scene.newEnsemble[0]!)).toContain(
        "SessionClosedRequireSaslAuth",
      );
    });
    await expectAuthenticatedSessionIntact(scene.lab, client!);
  });
});

describe("Kerberos", () => {
  useSecuredLab("kerberos");

  test("another host's keytab, an address that is not in the principal, and forwarding are refused", async () => {
    expect(
      await getPreviewRefusalText(
        {},
        (files) => (files["own-keytab"]!.localPath = getLocalSecurityPath("zk-new1.keytab")),
      ),
    ).toMatch(/^zk-new2:\S+: .*\[principal-not-in-keytab\]/);
    expect(
      await getPreviewRefusalText({}, (_, { target }) => delete target.hosts["zk-new3"]!.address),
    ).toContain("[address-not-in-principal]");
    expect(await getPreviewRefusalText({ forwardClientPort: true })).toContain("[forwarding-kerberos]");
  });

  test("a keytab that the KDC does not know is found before anything is stopped", async () => {
    const security = getLabSecurity(scene.lab);
    await runKadmin(security, [`ktadd -k ${getLocalSecurityPath("other-zk-new2.keytab")} zookeeper/zk-new2`]);
    for (const name of ["zk-new1", "zk-new3"])
      copyFileSync(getLocalSecurityPath(`${name}.keytab`), getLocalSecurityPath(`other-${name}.keytab`));
    const args = await discoverMigrationArgs(
      buildRawArgs(
        { strategy: "snapshot" },
        (files) => (files["own-keytab"]!.localPath = getLocalSecurityPath("other-{host}.keytab")),
      ),
    );
    await scene.installTarget(args.target);
    const { failed, output } = await scene.up(args);
    expect(failed).toMatch(/zk-new2: .*Checksum failed.*\[login-trial-failed\]/);
    expect(output).not.toContain("WRITES PAUSED");
  });
});

describe("TLS", () => {
  useSecuredLab("tls");
  const createKeyStoreOverride = (name: string) => (files: Record<string, File>) =>
    (files["own-p12"]!.localPath = getLocalSecurityPath(name));

  test("a client on the TLS port is seen, and a wrong password, name or authority is refused", async () => {
    const security = getLabSecurity(scene.lab);
    client = await Witness.startAuthenticatedClient(scene.lab, buildSecuredConnectString(scene.lab, "old"));
    const app = filterByRole(scene.lab.specs, "app")[0]!;
    expect(await getPreviewRefusalText({ acceptForeignClients: false })).toContain(`${app.address}: `);
    expect(await getPreviewRefusalText({}, (_, { target }) => delete target["secretSettings"])).toContain(
      "[tls-store-unreadable]",
    );
    expect(await getPreviewRefusalText({}, createKeyStoreOverride("zk-new1.p12"))).toMatch(
      /^zk-new[23]:\S+: .*\[certificate-unfit\]/,
    );
    await createCertificateAuthority(security.folder, "other");
    await issueCertificate(security, "stranger", scene.newEnsemble, { authority: "other" });
    expect(await getPreviewRefusalText({}, createKeyStoreOverride("stranger.p12"))).toContain(
      "[tls-trust-differs]",
    );
  });

  test("both ports are forwarded once the certificates have the old names", async () => {
    expect(await getPreviewRefusalText({ forwardClientPort: true })).toContain("[forwarding-certificate]");
    await issueCertificate(getLabSecurity(scene.lab), "both", [
      ...scene.lab.oldEnsemble,
      ...scene.newEnsemble,
    ]);
    client = await Witness.startAuthenticatedClient(scene.lab, buildSecuredConnectString(scene.lab, "old"));
    await expectMigrationAndRollbackSucceed(
      buildRawArgs({ acceptForeignClients: false }, createKeyStoreOverride("both.p12")),
      async () => {
        await expectAuthenticatedSessionIntact(scene.lab, client!);
        expect(await getUnauthenticatedReadError(scene.lab.oldEnsemble[0]!)).toContain("NoAuth");
      },
    );
    await expectAuthenticatedSessionIntact(scene.lab, client);
    expect(await findForwardingLeftovers(scene.lab)).toEqual([]);
  });
});
