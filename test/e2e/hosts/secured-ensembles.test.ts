/**
 * Migrates ensembles with SASL live, while a Java client writes znodes whose ACL requires its login.
 * clickhouse-tls.test.ts covers TLS.
 */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { SECURITY_DIR } from "../../lab/security";
import { Witness } from "../clients/real-clients";
import {
  expectAuthenticatedSessionIntact,
  getUnauthenticatedReadError,
  getLabSecurity,
  buildSecuredConnectString,
} from "../clients/secured";
import { discoverMigrationArgs, runPreview } from "../direct/discovered";
import { Scene } from "../direct/scene";
import { requireSeparateAccounts } from "../harness/accounts";
import { expectSuccess } from "../harness/expect";
import {
  findSecretsInDirectory,
  findSecretsOnHosts,
  setPulumiConfigSecret,
  watchCommandLinesForSecrets,
} from "../harness/secrets";
import { useStage } from "../harness/stage";

let client: Witness | undefined;
afterEach(() => client?.kill());

describe("Kerberos, with keytabs that pass through the stack's configuration into Pulumi's state", () => {
  beforeAll(requireSeparateAccounts);
  const stage = useStage({ scenario: "apps", security: "kerberos", znodes: 50 });
  let watch: ReturnType<typeof watchCommandLinesForSecrets> | undefined;
  afterAll(() => watch?.end());

  test("up and destroy keep the client's session, reject unauthenticated clients, and leak no secret", async () => {
    const { lab, pulumi } = stage;
    const { folder, password } = getLabSecurity(lab);
    const path = `${SECURITY_DIR}/own.keytab`;
    const readKeytab = (host: string) => readFileSync(join(folder, `${host}.keytab`), "base64");
    stage.configure((config) => {
      const { files } = config["target"] as { files: Record<string, object> };
      delete files["own-keytab"];
      for (const { name } of stage.new) files[name] = { path, hosts: [name] };
      config.options = { ...config.options, acceptForeignClients: true };
    });
    for (const { name } of stage.new)
      setPulumiConfigSecret(stage, `target.files.${name}.base64`, readKeytab(name));
    const secrets = [password, readKeytab("zk-new1").slice(100, 160)];
    const planted = findSecretsOnHosts(stage, secrets);
    const findAddedSecrets = () =>
      findSecretsOnHosts(stage, secrets).filter((location) => !planted.includes(location));
    watch = watchCommandLinesForSecrets(secrets);
    client = await Witness.startAuthenticatedClient(lab, buildSecuredConnectString(lab, "old", "new"));
    expect(await getUnauthenticatedReadError(stage.old[0]!)).toContain("NoAuth");

    const up = expectSuccess(await pulumi.up());
    expect(up).toMatch(/replicate from zk-old\d until caught up/);
    await expectAuthenticatedSessionIntact(lab, client);
    expect(await getUnauthenticatedReadError(stage.new[0]!)).toContain("NoAuth");
    expect(findAddedSecrets()).toEqual([]);
    expect((await lab.host("zk-new1").exec(["stat", "-c", "%a %U", path])).stdout).toBe("400 zookeeper\n");
    const state = await pulumi.export();

    const destroy = expectSuccess(await pulumi.destroy());
    expect(destroy).toMatch(/replicate from zk-new\d until caught up/);
    await expectAuthenticatedSessionIntact(lab, client);
    expect(await getUnauthenticatedReadError(stage.old[0]!)).toContain("NoAuth");
    expect(lab.host("zk-new1").readFile(path)).toBeUndefined();
    expect({
      printed: secrets.filter((secret) => [up, destroy, state].some((text) => text.includes(secret))),
      disks: findAddedSecrets(),
      stateAndReports: findSecretsInDirectory(pulumi.folder, secrets),
      commandLines: [...watch.found],
      hasLooked: watch.looks > 20,
    }).toEqual({ printed: [], disks: [], stateAndReports: [], commandLines: [], hasLooked: true });
  });
});

describe("DIGEST-MD5", () => {
  let scene: Scene;
  beforeAll(async () => {
    scene = await Scene.openWithoutTarget({
      scenario: "apps",
      security: "digest",
      sourceVersion: "3.6.4",
      metrics: false,
    });
  });
  afterAll(() => scene?.close());

  type ChangeFiles = (files: Record<string, object>) => unknown;

  const buildRawArgs = (change?: ChangeFiles) =>
    scene.buildRawArgs((args) => {
      Object.assign(args, { strategy: "live", acceptForeignClients: true });
      args.target["startsWithData"] = true;
      change?.(args.target["files"] as Record<string, object>);
    });
  const findRefusal = async (change: ChangeFiles) => (await runPreview(buildRawArgs(change))).refused;

  test("a JAAS file that is missing, has another password, or would replace a file of the host is refused", async () => {
    const { folder, password } = getLabSecurity(scene.lab);
    expect(await findRefusal((files) => delete files["jaas-conf"])).toMatch(
      /zk-new1[^:]*:.*jaas.conf.*\[security-file-missing\]/,
    );
    const text = readFileSync(join(folder, "zk-new1.jaas"), "utf8").replace(password, "another");
    const path = `${SECURITY_DIR}/jaas.conf`;
    const refused = await findRefusal((files) => (files["jaas-conf"] = { path, text }));
    expect(refused).toContain("[logins-differ]");
    expect(refused).not.toContain(password);
    expect(await findRefusal((files) => (files["other"] = { path: "/etc/hosts", text: "" }))).toContain(
      "[file-belongs-to-host]",
    );
  });

  test("an ensemble that requires a login migrates and rolls back with the client's session, and still requires it", async () => {
    const { lab } = scene;
    await scene.restartSourceWithSettings({
      settings: ["sessionRequireClientSASLAuth=true", "4lw.commands.whitelist=*"],
    });
    client = await Witness.startAuthenticatedClient(lab, buildSecuredConnectString(lab, "old", "new"));
    const args = await discoverMigrationArgs(buildRawArgs());
    await scene.installTarget(args.target);

    expect((await scene.up(args)).failed).toBe("");

    await expectAuthenticatedSessionIntact(lab, client);
    expect(await getUnauthenticatedReadError(scene.newEnsemble[0]!)).toContain(
      "SessionClosedRequireSaslAuth",
    );

    expect((await scene.destroy(args)).failed).toBe("");

    await expectAuthenticatedSessionIntact(lab, client);
    expect(await getUnauthenticatedReadError(lab.oldEnsemble[0]!)).toContain("SessionClosedRequireSaslAuth");
  });
});
