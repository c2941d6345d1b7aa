/** Tests unusual or misconfigured SASL and TLS set-ups. Each must migrate, or be refused before writes pause. */
import { copyFileSync, readFileSync } from "node:fs";
import { join } from "node:path";
import type { Arguments } from "../lab/arguments";
import { traces } from "../lab/forwarding";
import { withRole } from "../lab/layout";
import { issue, kadmin, makeAuthority, SECURITY_DIR, type SecurityKind } from "../lab/security";
import { until } from "../lab/wait";
import { loginCommand, Witness } from "./clients/real-clients";
import { expectLoggedIn, readWithoutLogin, securityOf, serversOf } from "./clients/secured";
import { discover, preview } from "./direct/discovered";
import { Scene } from "./direct/scene";

let scene: Scene;
let client: Witness | undefined;
afterEach(() => client?.kill());

function useLab(security: SecurityKind, sourceVersion?: string, targetVersion?: string): void {
  beforeAll(async () => {
    scene = await Scene.bare({ scenario: "apps", security, sourceVersion, targetVersion, metrics: false });
    await scene.reset();
  });
  afterAll(() => scene.close());
}

type File = { path: string; localPath?: string; text?: string };

function written(
  options: object = {},
  change: (files: Record<string, File>, args: Arguments) => unknown = () => undefined,
): Arguments {
  return scene.arguments((args) => {
    Object.assign(args, { strategy: "live", acceptForeignClients: true, ...options });
    args.target["startsWithData"] = true;
    change(args.target["files"] as Record<string, File>, args);
  });
}

const refusalOf = async (...args: Parameters<typeof written>) => (await preview(written(...args))).refused;
const local = (name: string) => join(securityOf(scene.lab).folder, name);

/**
 * Migrates and rolls back.
 * @param between runs while the target is active
 */
async function expectThereAndBack(given: Arguments, between: () => Promise<unknown>): Promise<void> {
  expect((await preview(given)).refused).toBe("");
  const args = await discover(given);
  await scene.install(args.target);
  expect((await scene.up(args)).failed).toBe("");
  await between();
  expect((await scene.destroy(args)).failed).toBe("");
}

/** @param edit a sed script that is applied to zoo.cfg */
async function restartOldWith(edit: string): Promise<void> {
  const script = 'cd "$1" && sed -i "$2" conf/zoo.cfg && "$1/bin/zkServer.sh" restart';
  await Promise.all(
    scene.lab.oldEnsemble.map(({ name }) => scene.on(name, script, scene.lab.inventory.source.home, edit)),
  );
}

describe("DIGEST-MD5", () => {
  useLab("digest", "3.6.4");

  test("a JAAS file that is missing, has another password, or would replace a file of the host is refused", async () => {
    const { password } = securityOf(scene.lab);
    expect(await refusalOf({}, (files) => delete files["jaas-conf"])).toMatch(
      /zk-new1: found no file \/etc\/zookeeper\/jaas.conf.*\[security-file-missing\]/,
    );
    const text = readFileSync(local("zk-new1.jaas"), "utf8").replace(password, "another");
    const refused = await refusalOf(
      {},
      (files) => (files["jaas-conf"] = { path: `${SECURITY_DIR}/jaas.conf`, text }),
    );
    expect(refused).toMatch(/no password, or another one, for app.*\[logins-differ\]/);
    expect(refused).not.toContain(password);
    expect(await refusalOf({}, (files) => (files["other"] = { path: "/etc/hosts", text: "" }))).toContain(
      "[file-belongs-to-host]",
    );
  });

  test.each(["snapshot", "live"])(
    "ensembles that require a login move by %s, and still require it",
    async (strategy) => {
      await scene.reset();
      await scene.restartOld({ settings: ["sessionRequireClientSASLAuth=true", "4lw.commands.whitelist=*"] });
      await expectThereAndBack(written({ strategy }), async () => {
        client = await Witness.login(scene.lab, serversOf(scene.lab, "new", "old"));
        await expectLoggedIn(scene.lab, client);
        expect(await readWithoutLogin(scene.newEnsemble[0]!)).toContain("SessionClosedRequireSaslAuth");
      });
      if (strategy === "live") await expectLoggedIn(scene.lab, client!);
    },
  );
});

describe("DIGEST-MD5 to 3.9, which is in FIPS mode by default", () => {
  useLab("digest", undefined, "3.9.4");

  test("a login between the servers is refused", async () => {
    expect(await refusalOf()).toContain("[digest-in-fips-mode]");
  });

  const OF_QUORUM = ["enableSasl", "learnerRequireSasl", "serverRequireSasl"].map(
    (key) => `quorum.auth.${key}`,
  );
  test.each([{ zooCfg: { "fips-mode": "false" } }, { notInherited: OF_QUORUM }])(
    "the ensemble migrates with %j",
    async (more) => {
      await scene.reset();
      client = await Witness.login(scene.lab, serversOf(scene.lab, "old", "new"));
      await expectThereAndBack(
        written({}, (_, { target }) => Object.assign(target, more)),
        () => expectLoggedIn(scene.lab, client!),
      );
      await expectLoggedIn(scene.lab, client);
    },
  );
});

describe("Kerberos", () => {
  useLab("kerberos");

  test("another host's keytab, an address that is not in the principal, and forwarding are refused", async () => {
    expect(
      await refusalOf({}, (files) => (files["own-keytab"]!.localPath = local("zk-new1.keytab"))),
    ).toMatch(/^zk-new2:\S+: found keys of zookeeper\/zk-new1@.*\[principal-not-in-keytab\]/);
    expect(await refusalOf({}, (_, { target }) => delete target.hosts["zk-new3"]!.address)).toContain(
      "[address-not-in-principal]",
    );
    expect(await refusalOf({ forwardClientPort: true })).toContain("[forwarding-kerberos]");
  });

  test("a keytab that the KDC does not know is found before anything is stopped", async () => {
    const security = securityOf(scene.lab);
    await kadmin(security, [`ktadd -k ${local("other-zk-new2.keytab")} zookeeper/zk-new2`]);
    for (const name of ["zk-new1", "zk-new3"])
      copyFileSync(local(`${name}.keytab`), local(`other-${name}.keytab`));
    const args = await discover(
      written(
        { strategy: "snapshot" },
        (files) => (files["own-keytab"]!.localPath = local("other-{host}.keytab")),
      ),
    );
    await scene.install(args.target);
    const { failed, said } = await scene.up(args);
    expect(failed).toMatch(
      /zk-new2: found that a client cannot log in: .*Checksum failed.*\[login-trial-failed\]/,
    );
    expect(said).not.toContain("WRITES PAUSED");
  });

  test("with the right keytab, the ensemble also migrates by snapshot", async () => {
    await expectThereAndBack(written({ strategy: "snapshot" }), async () => {
      client = await Witness.login(scene.lab, serversOf(scene.lab, "new"));
      await expectLoggedIn(scene.lab, client);
      client.kill();
    });
  });
});

describe("TLS", () => {
  useLab("tls");
  const keyStoreAt = (name: string) => (files: Record<string, File>) =>
    (files["own-p12"]!.localPath = local(name));

  test("a client on the TLS port is seen, and a wrong password, name or authority is refused", async () => {
    const security = securityOf(scene.lab);
    client = await Witness.login(scene.lab, serversOf(scene.lab, "old"));
    const app = withRole(scene.lab.specs, "app")[0]!;
    expect(await refusalOf({ acceptForeignClients: false })).toContain(
      `${app.address}: found 1 connection to the source`,
    );
    expect(await refusalOf({}, (_, { target }) => delete target["secretSettings"])).toContain(
      "[tls-store-unreadable]",
    );
    expect(await refusalOf({}, keyStoreAt("zk-new1.p12"))).toMatch(
      /^zk-new[23]:\S+: found a certificate for zk-new1, .* and not for/,
    );
    await makeAuthority(security.folder, "other");
    await issue(security, "stranger", scene.newEnsemble, { authority: "other" });
    expect(await refusalOf({}, keyStoreAt("stranger.p12"))).toContain("[tls-trust-differs]");
  });

  test("both ports are forwarded once the certificates have the old names", async () => {
    expect(await refusalOf({ forwardClientPort: true })).toContain("[forwarding-certificate]");
    await issue(securityOf(scene.lab), "both", [...scene.lab.oldEnsemble, ...scene.newEnsemble]);
    client = await Witness.login(scene.lab, serversOf(scene.lab, "old"));
    await expectThereAndBack(
      written({ forwardClientPort: true, acceptForeignClients: false }, keyStoreAt("both.p12")),
      async () => {
        await expectLoggedIn(scene.lab, client!);
        expect(await readWithoutLogin(scene.lab.oldEnsemble[0]!)).toContain("NoAuth");
      },
    );
    await expectLoggedIn(scene.lab, client);
    expect(await traces(scene.lab)).toEqual([]);
  });

  test("a consumer on the TLS port is repointed to the TLS port", async () => {
    await scene.reset();
    const stop = "while pkill -x java; do sleep 0.1; done; rm -f /run/app.out";
    const program = (await loginCommand(scene.lab, '"$ZK"')).map((word) =>
      word.includes("*") ? `'${word}'` : word,
    );
    const restart = `${stop}; . /etc/app.env; sleep 3600 | ${program.join(" ")} >/run/app.out 2>/dev/null &`;
    await scene.on(
      "app1",
      `echo ZK=${serversOf(scene.lab, "old")} >/etc/app.env; echo "$1" >/etc/app.sh; sh /etc/app.sh >/dev/null 2>&1`,
      restart,
    );
    await until("it has logged in", async () =>
      scene.lab.host("app1").peek("/run/app.out")?.length ? undefined : "not yet",
    );
    const given = written({ acceptForeignClients: false }, (_, args) => {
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
    const file = () => scene.on("app1", "cat /etc/app.env");
    await expectThereAndBack(given, async () =>
      expect(await file()).toBe(`ZK=${scene.lab.inventory.new.replaceAll("2181", "2281")}`),
    );
    expect(await file()).toBe(`ZK=${serversOf(scene.lab, "old")}`);
  });

  test.each([
    ["no plain port", "/^clientPort=/d; s/;2181$//", 2281],
    ["a plain port on loopback", "s/^clientPort=.*/&\\nclientPortAddress=127.0.0.1/; s/;2181$//", 2181],
  ])(
    "a source with %s migrates live, and the target exposes no additional port",
    async (_, edit, clientPort) => {
      await scene.reset();
      await restartOldWith(edit);
      client = await Witness.login(scene.lab, serversOf(scene.lab, "old", "new"));
      await expectThereAndBack(
        written({}, (_files, { source }) => (source["clientPort"] = clientPort)),
        async () => {
          await expectLoggedIn(scene.lab, client!);
          expect(await readWithoutLogin(scene.newEnsemble[0]!)).toMatch(/refused/i);
        },
      );
      await expectLoggedIn(scene.lab, client);
    },
  );
});
