/** Tests Pegasus servers that cannot report their loaded configuration over HTTP: 2.4, or any version with HTTP off. */
import { PegasusScene } from "../direct/pegasus";

let pegasus: PegasusScene;
beforeAll(async () => void (pegasus = await PegasusScene.open("pegasus-single")));
afterAll(() => pegasus?.close());

test.each([
  ["2.4", true],
  ["2.4", false],
] as const)(
  "Pegasus %s (HTTP enabled: %s) migrates and rolls back by both methods",
  async (release, http) => {
    await pegasus.setReleaseAndRestart(release, { http });
    const before = await pegasus.readStateOnceHealthy();
    const originals = await pegasus.hashMetaConfigs();

    for (const method of ["copy", "recover"] as const) {
      const args = pegasus.buildArgs(method);
      expect(await pegasus.scene.up(args)).toMatchObject({ failed: "" });
      await pegasus.expectHealthyOnEnsemble("new", before);

      expect(await pegasus.scene.up({ ...args, active: "source" })).toMatchObject({ failed: "" });
      await pegasus.expectHealthyOnEnsemble("old", before);
      expect(await pegasus.hashMetaConfigs()).toEqual(originals);
    }
  },
);
