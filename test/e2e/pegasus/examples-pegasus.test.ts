/** Runs examples/pegasus-copy and examples/pegasus-recover against the fake Pegasus. */
import { PEGASUS_ROOT } from "../../lab/pegasus-hosts";
import { PegasusCluster } from "../direct/pegasus";
import { useExamples } from "../harness/example";
import { useStage } from "../harness/stage";

describe.each([
  { method: "recover", rollback: "up" },
  { method: "copy", rollback: "destroy" },
])("the example for $method", ({ method, rollback }) => {
  const stage = useStage({ znodes: 300, scenario: "pegasus-single" });
  const installExample = useExamples(stage);

  test(`migrates, and pulumi ${rollback} rolls back`, async () => {
    const example = await installExample(`pegasus-${method}`);
    const { start, stop, shell } = (
      stage.buildConfig()["consumers"] as Record<string, Record<string, string>>
    )["pegasus"]!;
    example.edit({
      "/usr/local/bin/start-meta": start!,
      "/usr/local/bin/stop-meta": stop!,
      "/pegasus/run.sh shell --cluster pg-meta1:34601,pg-meta2:34601": shell!,
      ...(method === "copy" && { "/pegasus/onebox": PEGASUS_ROOT }),
    });
    const pegasus = new PegasusCluster(stage.lab);
    const before = await pegasus.readStateOnceHealthy();

    const expectMove = async (command: string, side: "old" | "new") => {
      await example.succeed(`${command} --yes --skip-preview`);
      await pegasus.expectHealthyOnEnsemble(side, before);
    };

    // Checking the program's types is slow, and test/contract/examples.test.ts does it.
    await example.shell.runOrThrow("export PULUMI_NODEJS_TRANSPILE_ONLY=true");
    await expectMove("up", "new");
    if (rollback === "up") example.edit({ 'active: "target"': 'active: "source"' });
    await expectMove(rollback, "old");
  });
});
