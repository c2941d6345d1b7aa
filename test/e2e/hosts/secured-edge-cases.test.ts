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
import { pollUntil } from "../../lab/wait";
import { buildAuthenticatedClientCommand, Witness } from "../clients/real-clients";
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

function useSecuredLab(security: SecurityKind, sourceVersion?: string, targetVersion?: string): void {
  beforeAll(async () => {
    scene = await Scene.openWithoutTarget({
      scenario: "apps",
      security,
      sourceVersion,
      targetVersion,
      metrics: false,
    });
    await scene.reset();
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

/** Applies the sed script `edit` to zoo.cfg on every source host, and restarts the servers. */
async function editZooCfgAndRestartSource(edit: string): Promise<void> {
  const script = 'cd "$1" && sed -i "$2" conf/zoo.cfg && "$1/bin/zkServer.sh" restart';
  await Promise.all(
    scene.lab.oldEnsemble.map(({ name }) =>
      scene.runOnHost(name, script, scene.lab.inventory.source.home, edit),
    ),
  );
}

describe("DIGEST-MD5", () => {
  useSecuredLab("digest", "3.6.4");

  test("a JAAS file that is missing, has another password, or would replace a file of the host is refused", async () => {
    const { password } = getLabSecurity(scene.lab);
    expect(await getPreviewRefusalText({}, (files) => delete files["jaas-conf"])).toMatch(
      /zk-new1[^:]*: there is no file \/etc\/zookeeper\/jaas.conf.*\[security-file-missing\]/,
    );
    const text = readFileSync(getLocalSecurityPath("zk-new1.jaas"), "utf8").replace(password, "another");
    const refused = await getPreviewRefusalText(
      {},
      (files) => (files["jaas-conf"] = { path: `${SECURITY_DIR}/jaas.conf`, text }),
    );
    expect(refused).toMatch(/no password, or another one, for app.*\[logins-differ\]/);
    expect(refused).not.toContain(password);
    expect(
      await getPreviewRefusalText({}, (files) => (files["other"] = { path: "/etc/hosts", text: "" })),
    ).toContain("[file-belongs-to-host]");
  });

  test.each(["snapshot", "live"])(
    "ensembles that require a login move by %s, and still require it",
    async (strategy) => {
      await scene.reset();
      await scene.restartSourceWithSettings({
        settings: ["sessionRequireClientSASLAuth=true", "4lw.commands.whitelist=*"],
      });
      await expectMigrationAndRollbackSucceed(buildRawArgs({ strategy }), async () => {
        client = await Witness.startAuthenticatedClient(
          scene.lab,
          buildSecuredConnectString(scene.lab, "new", "old"),
        );
        await expectAuthenticatedSessionIntact(scene.lab, client);
        expect(await getUnauthenticatedReadError(scene.newEnsemble[0]!)).toContain(
          "SessionClosedRequireSaslAuth",
        );
      });
      if (strategy === "live") await expectAuthenticatedSessionIntact(scene.lab, client!);
    },
  );
});

describe("DIGEST-MD5 to 3.9, which is in FIPS mode by default", () => {
  useSecuredLab("digest", undefined, "3.9.4");

  test("a login between the servers is refused", async () => {
    expect(await getPreviewRefusalText()).toContain("[digest-in-fips-mode]");
  });

  const QUORUM_SASL_SETTINGS = ["enableSasl", "learnerRequireSasl", "serverRequireSasl"].map(
    (key) => `quorum.auth.${key}`,
  );
  test.each([{ zooCfg: { "fips-mode": "false" } }, { notInherited: QUORUM_SASL_SETTINGS }])(
    "the ensemble migrates with %j",
    async (more) => {
      await scene.reset();
      client = await Witness.startAuthenticatedClient(
        scene.lab,
        buildSecuredConnectString(scene.lab, "old", "new"),
      );
      await expectMigrationAndRollbackSucceed(
        buildRawArgs({}, (_, { target }) => Object.assign(target, more)),
        () => expectAuthenticatedSessionIntact(scene.lab, client!),
      );
      await expectAuthenticatedSessionIntact(scene.lab, client);
    },
  );
});

describe("Kerberos", () => {
  useSecuredLab("kerberos");

  test("another host's keytab, an address that is not in the principal, and forwarding are refused", async () => {
    expect(
      await getPreviewRefusalText(
        {},
        (files) => (files["own-keytab"]!.localPath = getLocalSecurityPath("zk-new1.keytab")),
      ),
    ).toMatch(/^zk-new2:\S+: found keys of zookeeper\/zk-new1@.*\[principal-not-in-keytab\]/);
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
    expect(failed).toMatch(/zk-new2: a client cannot log in: .*Checksum failed.*\[login-trial-failed\]/);
    expect(output).not.toContain("WRITES PAUSED");
  });

  test("with the right keytab, the ensemble also migrates by snapshot", async () => {
    await expectMigrationAndRollbackSucceed(buildRawArgs({ strategy: "snapshot" }), async () => {
      client = await Witness.startAuthenticatedClient(scene.lab, buildSecuredConnectString(scene.lab, "new"));
      await expectAuthenticatedSessionIntact(scene.lab, client);
      client.kill();
    });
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
    expect(await getPreviewRefusalText({ acceptForeignClients: false })).toContain(
      `${app.address}: this client has 1 connection to the source`,
    );
    expect(await getPreviewRefusalText({}, (_, { target }) => delete target["secretSettings"])).toContain(
      "[tls-store-unreadable]",
    );
    expect(await getPreviewRefusalText({}, createKeyStoreOverride("zk-new1.p12"))).toMatch(
      /^zk-new[23]:\S+: clients or the other servers would reject a certificate for zk-new1, .* and not for/,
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

  test("a consumer on the TLS port is repointed to the TLS port", async () => {
    await scene.reset();
    const stop = "while pkill -x java; do sleep 0.1; done; rm -f /run/app.out";
    const program = (await buildAuthenticatedClientCommand(scene.lab, '"$ZK"')).map((word) =>
      word.includes("*") ? `'${word}'` : word,
    );
    const restart = `${stop}; . /etc/app.env; sleep 3600 | ${program.join(" ")} >/run/app.out 2>/dev/null &`;
    await scene.runOnHost(
      "app1",
      `echo ZK=${buildSecuredConnectString(scene.lab, "old")} >/etc/app.env; echo "$1" >/etc/app.sh; sh /etc/app.sh >/dev/null 2>&1`,
      restart,
    );
    await pollUntil("it has logged in", async () =>
      scene.lab.host("app1").readFile("/run/app.out")?.length ? undefined : "not yet",
    );
    const given = buildRawArgs({ acceptForeignClients: false }, (_, args) => {
      const { sshPort: port, address: host, hostKey } = scene.lab.inventory.hosts["app1"]!;
      const connection = { ...args.source.hosts["zk-old1"]!.connection, host, port, hostKey };
      const commands = { stop, restart: "sh /etc/app.sh >/dev/null 2>&1", health: "test -s /run/app.out" };
      args.consumers["app"] = {
        kind: "generic",
        secure: true,
        hosts: { app1: { connection } },
        files: [{ path: "/etc/app.env", key: "ZK" }],
        ...commands,
      };
    });
    const readAppEnv = () => scene.runOnHost("app1", "cat /etc/app.env");
    await expectMigrationAndRollbackSucceed(given, async () =>
      expect(await readAppEnv()).toBe(`ZK=${scene.lab.inventory.new.replaceAll("2181", "2281")}`),
    );
    expect(await readAppEnv()).toBe(`ZK=${buildSecuredConnectString(scene.lab, "old")}`);
  });

  test.each([
    ["no plain port", "/^clientPort=/d; s/;2181$//", 2281],
    ["a plain port on loopback", "s/^clientPort=.*/&\\nclientPortAddress=127.0.0.1/; s/;2181$//", 2181],
  ])(
    "a source with %s migrates live, and the target exposes no additional port",
    async (_, edit, clientPort) => {
      await scene.reset();
      await editZooCfgAndRestartSource(edit);
      client = await Witness.startAuthenticatedClient(
        scene.lab,
        buildSecuredConnectString(scene.lab, "old", "new"),
      );
      await expectMigrationAndRollbackSucceed(
        buildRawArgs({}, (_files, { source }) => (source["clientPort"] = clientPort)),
        async () => {
          await expectAuthenticatedSessionIntact(scene.lab, client!);
          expect(await getUnauthenticatedReadError(scene.newEnsemble[0]!)).toMatch(/refused/i);
        },
      );
      await expectAuthenticatedSessionIntact(scene.lab, client);
    },
  );
});
