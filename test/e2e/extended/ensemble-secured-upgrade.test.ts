/** Upgrades a secured ensemble across the changed TLS and FIPS defaults of 3.9, under a client that has logged in. */
import { Witness } from "../clients/real-clients";
import { buildSecuredConnectString, expectAuthenticatedSessionIntact } from "../clients/secured";
import { expectSuccess } from "../harness/expect";
import { getReleaseArgs, NEWEST_VERSION } from "../harness/members";
import { useStage } from "../harness/stage";

describe.each(["tls", "kerberos"] as const)("%s", (security) => {
  const stage = useStage({ scenario: "apps", security, znodes: 0 });
  let client: Witness | undefined;
  afterAll(() => client?.kill());

  test("the upgrade keeps the quorum, and the client's session and identity", async () => {
    const { lab, pulumi } = stage;
    expectSuccess(await pulumi.up());
    stage.configure((config) => Object.assign(config, { finalized: true }));
    expectSuccess(await pulumi.up());
    client = await Witness.startAuthenticatedClient(lab, buildSecuredConnectString(lab, "new"));

    const release = await getReleaseArgs(NEWEST_VERSION);
    stage.configure((config) => {
      Object.assign(config, { finalized: true });
      Object.assign(config["target"] as object, release);
    });
    expect(expectSuccess(await pulumi.preview())).toContain("+fips-mode=false");
    expectSuccess(await pulumi.up());

    await expectAuthenticatedSessionIntact(lab, client);
    const { code, stdout } = await stage.runCli("status");
    expect([code, stdout.split(`, ${NEWEST_VERSION}, lag`).length - 1]).toEqual([0, 3]);
  });
});
