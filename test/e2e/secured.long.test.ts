/**
 * Migrates and rolls back each kind of secured lab live with the real Pulumi CLI, while a Java client writes znodes
 * whose ACL requires its login. No secret may leak.
 */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { FILES, SECURITIES, SECURITY_DIR, type Security } from "../lab/security";
import { Witness } from "./clients/real-clients";
import { expectLoggedIn, readWithoutLogin, securityOf, serversOf } from "./clients/secured";
import { ended } from "./harness/expect";
import { foundBelow, foundOnDisks, setSecret, watchCommandLines } from "./harness/secrets";
import { useStage } from "./harness/stage";

/**
 * For each kind of security, the secret file that passes through the stack's configuration and so into Pulumi's state.
 */
const SECRET_FILE = { digest: "jaas.conf", kerberos: "own.keytab", tls: "own.pem" };

function base64Of({ kind, folder }: Security, host: string): string {
  return readFileSync(join(folder, FILES[kind][SECRET_FILE[kind]]!.replace("{host}", host)), "base64");
}

/** ZooKeeper 3.9 has different TLS defaults. DIGEST-MD5 on 3.9 is tested in secured-edge-cases.long.test.ts. */
const LABS = [...SECURITIES.map((kind) => [kind, "3.7.1"] as const), ["tls", "3.9.4"] as const];

describe.each(LABS)("%s, to %s", (kind, targetVersion) => {
  const stage = useStage({ scenario: "apps", security: kind, targetVersion });
  let client: Witness | undefined;
  let watch: ReturnType<typeof watchCommandLines> | undefined;
  afterAll(() => [client?.kill(), watch?.end()]);

  test("up and destroy keep the client's session, reject unauthenticated clients, and leak no secret", async () => {
    const { lab, pulumi } = stage;
    const security = securityOf(lab);
    const path = `${SECURITY_DIR}/${SECRET_FILE[kind]}`;
    let passwords: string[] = [];
    stage.configure((config) => {
      const target = config["target"] as { files: Record<string, object>; secretSettings?: object };
      passwords = Object.keys(target.secretSettings ?? {});
      delete target.secretSettings;
      delete target.files[SECRET_FILE[kind].replace(".", "-")];
      for (const { name } of stage.new) target.files[name] = { path, hosts: [name] };
      config.options = { strategy: "live", acceptForeignClients: true };
    });
    for (const key of passwords) setSecret(stage, `target.secretSettings["${key}"]`, security.password);
    for (const { name } of stage.new)
      setSecret(stage, `target.files.${name}.base64`, base64Of(security, name));
    const content = base64Of(security, "zk-new1");
    const keyLine = kind === "tls" ? [Buffer.from(content, "base64").toString().split("\n")[2]!] : [];
    const plants = [security.password, content.slice(100, 160), ...keyLine];
    const planted = foundOnDisks(stage, plants);
    watch = watchCommandLines(plants);
    client = await Witness.login(lab, serversOf(lab, "old", "new"));
    expect(await readWithoutLogin(stage.old[0]!)).toContain("NoAuth");

    const preview = ended(
      await pulumi.preview(["--diff", `--save-plan=${join(pulumi.folder, "plan.json")}`], {
        env: { PULUMI_EXPERIMENTAL: "true" },
      }),
    );
    const up = ended(await pulumi.up());
    console.log(/DONE.*/.exec(up)?.[0]);
    await expectLoggedIn(lab, client);
    expect(await readWithoutLogin(stage.new[0]!)).toContain("NoAuth");
    const added = foundOnDisks(stage, plants).filter((one) => !planted.includes(one));
    expect(added.filter((one) => !one.endsWith(path) && !one.endsWith("/conf/zoo.cfg"))).toEqual([]);
    expect(added.length > 0).toBe(kind !== "kerberos");
    for (const [host = "", file = ""] of [...added.map((one) => one.split(":")), ["zk-new1", path]])
      expect((await lab.host(host).exec(["stat", "-c", "%a %U", file])).stdout).toBe("400 zookeeper\n");
    const state = await pulumi.export();

    const destroy = ended(await pulumi.destroy());
    expect(destroy).toMatch(/replicate from zk-new\d until caught up/);
    await expectLoggedIn(lab, client);
    expect(await readWithoutLogin(stage.old[0]!)).toContain("NoAuth");
    expect(lab.host("zk-new1").peek(path)).toBeUndefined();
    expect({
      printed: plants.filter((plant) => [preview, up, destroy, state].some((text) => text.includes(plant))),
      disks: foundOnDisks(stage, plants).filter((one) => !planted.includes(one)),
      stateAndReports: foundBelow(pulumi.folder, plants),
      commandLines: [...watch.found],
      hasLooked: watch.looks > 20,
    }).toEqual({ printed: [], disks: [], stateAndReports: [], commandLines: [], hasLooked: true });
  });
});
