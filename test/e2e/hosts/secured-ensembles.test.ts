/**
 * Migrates and rolls back a secured lab live with the real Pulumi CLI, while a Java client writes znodes
 * whose ACL requires its login. No secret may leak.
 */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { SECURITY_FILES, SECURITY_DIR, type Security } from "../../lab/security";
import { Witness } from "../clients/real-clients";
import {
  expectAuthenticatedSessionIntact,
  getUnauthenticatedReadError,
  getLabSecurity,
  buildSecuredConnectString,
} from "../clients/secured";
import { requireSeparateAccounts } from "../harness/accounts";
import { expectSuccess } from "../harness/expect";
import {
  findSecretsInDirectory,
  findSecretsOnHosts,
  setPulumiConfigSecret,
  watchCommandLinesForSecrets,
} from "../harness/secrets";
import { useStage } from "../harness/stage";

/**
 * For each kind of security, the secret file that passes through the stack's configuration and so into Pulumi's state.
 */
const SECRET_FILE = { kerberos: "own.keytab", tls: "own.pem" };

function readSecretFileAsBase64({ kind, folder }: Security, file: string, host: string): string {
  return readFileSync(join(folder, SECURITY_FILES[kind][file]!.replace("{host}", host)), "base64");
}

describe("Kerberos", () => testSecuredRoundTrip("kerberos"));
describe("TLS to 3.9, which has other defaults", () => testSecuredRoundTrip("tls", "3.9.4"));

function testSecuredRoundTrip(kind: keyof typeof SECRET_FILE, targetVersion?: string): void {
  beforeAll(requireSeparateAccounts);
  const stage = useStage({ scenario: "apps", security: kind, targetVersion });
  let client: Witness | undefined;
  let watch: ReturnType<typeof watchCommandLinesForSecrets> | undefined;
  afterAll(() => [client?.kill(), watch?.end()]);

  test("up and destroy keep the client's session, reject unauthenticated clients, and leak no secret", async () => {
    const { lab, pulumi } = stage;
    const security = getLabSecurity(lab);
    const path = `${SECURITY_DIR}/${SECRET_FILE[kind]}`;
    let passwords: string[] = [];
    stage.configure((config) => {
      const target = config["target"] as { files: Record<string, object>; secretSettings?: object };
      passwords = Object.keys(target.secretSettings ?? {});
      delete target.secretSettings;
      delete target.files[SECRET_FILE[kind].replace(".", "-")];
      for (const { name } of stage.new) target.files[name] = { path, hosts: [name] };
      config.options = { ...config.options, acceptForeignClients: true };
    });
    for (const key of passwords)
      setPulumiConfigSecret(stage, `target.secretSettings["${key}"]`, security.password);
    for (const { name } of stage.new)
      setPulumiConfigSecret(
        stage,
        `target.files.${name}.base64`,
        readSecretFileAsBase64(security, SECRET_FILE[kind], name),
      );
    const content = readSecretFileAsBase64(security, SECRET_FILE[kind], "zk-new1");
    const keyLine = kind === "tls" ? [Buffer.from(content, "base64").toString().split("\n")[2]!] : [];
    const secrets = [security.password, content.slice(100, 160), ...keyLine];
    const planted = findSecretsOnHosts(stage, secrets);
    watch = watchCommandLinesForSecrets(secrets);
    client = await Witness.startAuthenticatedClient(lab, buildSecuredConnectString(lab, "old", "new"));
    expect(await getUnauthenticatedReadError(stage.old[0]!)).toContain("NoAuth");

    const preview = expectSuccess(
      await pulumi.preview(["--diff", `--save-plan=${join(pulumi.folder, "plan.json")}`], {
        env: { PULUMI_EXPERIMENTAL: "true" },
      }),
    );
    const up = expectSuccess(await pulumi.up());
    expect(up).toMatch(/replicate from zk-old\d until caught up/);
    console.log(/DONE.*/.exec(up)?.[0]);
    await expectAuthenticatedSessionIntact(lab, client);
    expect(await getUnauthenticatedReadError(stage.new[0]!)).toContain("NoAuth");
    const added = findSecretsOnHosts(stage, secrets).filter((location) => !planted.includes(location));
    expect(
      added.filter((location) => !location.endsWith(path) && !location.endsWith("/conf/zoo.cfg")),
    ).toEqual([]);
    expect(added.length > 0).toBe(kind !== "kerberos");
    for (const [host = "", file = ""] of [...added.map((location) => location.split(":")), ["zk-new1", path]])
      expect((await lab.host(host).exec(["stat", "-c", "%a %U", file])).stdout).toBe("400 zookeeper\n");
    const state = await pulumi.export();

    const destroy = expectSuccess(await pulumi.destroy());
    expect(destroy).toMatch(/replicate from zk-new\d until caught up/);
    await expectAuthenticatedSessionIntact(lab, client);
    expect(await getUnauthenticatedReadError(stage.old[0]!)).toContain("NoAuth");
    expect(lab.host("zk-new1").readFile(path)).toBeUndefined();
    expect({
      printed: secrets.filter((secret) =>
        [preview, up, destroy, state].some((text) => text.includes(secret)),
      ),
      disks: findSecretsOnHosts(stage, secrets).filter((location) => !planted.includes(location)),
      stateAndReports: findSecretsInDirectory(pulumi.folder, secrets),
      commandLines: [...watch.found],
      hasLooked: watch.looks > 20,
    }).toEqual({ printed: [], disks: [], stateAndReports: [], commandLines: [], hasLooked: true });
  });
}
