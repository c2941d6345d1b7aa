/**
 * Runs examples/new-machines. The lab's hosts stand in for new machines, and a fake apt-get gives them their Java back.
 *
 * This is the journey that runs on the newest Pulumi CLI, because `providers/` depends on some of the CLI's behaviour.
 */
import { appendFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { getCheckoutDir } from "../../lab/layout";
import { runOrThrow } from "../../lab/shell";
import { useExamples, type Example } from "../harness/example";
import { expectRefusal } from "../harness/expect";
import { useStage } from "../harness/stage";

/** The first run on a machine compiles the CLI. */
const BUILD_TIMEOUT_MS = 1_800_000;
let newestCli: string;

beforeAll(async () => {
  const output = await runOrThrow([process.execPath, join(getCheckoutDir(), "scripts/setup/pulumi-cli.mjs")]);
  newestCli = output.trim().split("\n").at(-1)!;
}, BUILD_TIMEOUT_MS);

const stage = useStage({ scenario: "zookeeper" });
const installExample = useExamples(stage);
let example: Example;

beforeAll(async () => {
  example = await installExample("new-machines", newestCli);
  const { directory, shell } = example;
  for (const { name } of stage.new) {
    const { address, hostKey, keyPath } = stage.lab.inventory.hosts[name]!;
    writeFileSync(join(directory, name), `${address} ${hostKey}\n`);
    appendFileSync(join(directory, "../.ssh/config"), `Host ${address}\n  IdentityFile ${keyPath}\n`);
    await shell.runOrThrow(`pulumi config set --secret privateKey < ${keyPath}`);
    await shell.runOrThrow(`ssh root@${name} '${REMOVE_JAVA}'`);
  }
  await shell.runOrThrow(
    `pulumi config set createMachine 'cat "$NAME"' && pulumi config set deleteMachine true`,
  );
  console.log(await shell.runOrThrow("pulumi version && command -v pulumi-resource-command"));
});

const REMOVE_JAVA = `mv /usr/bin/java /usr/bin/java.absent &&
  printf "#!/bin/sh\\n[ \\$1 = update ] || mv /usr/bin/java.absent /usr/bin/java\\n" > /usr/local/bin/apt-get &&
  chmod +x /usr/local/bin/apt-get`;

test("the preview refuses to migrate to machines that do not exist yet", async () => {
  const { program } = example;
  example.edit({ 'active: "source"': 'active: "target"' });
  const output = expectRefusal(await example.run("preview"));
  example.program = program;
  expect(output).toMatch(/Not checked .*hosts\.zk-new1\.connection\.host/);
  expect(output).toMatch(/Checked +the known arguments, zk-old1, zk-old2, zk-old3/);
  expect(output).toContain("[cutover-unchecked]");
});

test("a first update follows its saved plan, and installs Java and the ensemble", async () => {
  await example.succeed("preview --save-plan=plan.json");
  await example.succeed("up --yes --skip-preview --plan=plan.json");
  expect(await example.shell.runOrThrow("pulumi-zookeeper status")).toMatch(/^OK +the source is active/m);
});

test("other members are refused, and the advised destroy removes the ensemble but keeps the machines", async () => {
  const { program, shell } = example;
  example.edit({ "Object.fromEntries(machines.map(": "Object.fromEntries(machines.slice(1).map(" });
  expect(expectRefusal(await example.run("preview"))).toMatch(
    /--target-dependents.*\[members-fixed-until-finalized\]/s,
  );
  const listUrns = async () => (await shell.runOrThrow("pulumi stack --show-urns")).match(/urn:pulumi:\S+/g)!;
  const urns = await listUrns();
  const ensemble = urns.find((urn) => urn.includes("ZooKeeperEnsemble"))!;
  await example.succeed(`destroy --yes --target '${ensemble}' --target-dependents`);
  expect(await listUrns()).toEqual(urns.filter((urn) => !/ZooKeeperEnsemble|ZkDataMigration/.test(urn)));
  await example.succeed("preview");
  example.program = program;
  await example.succeed("up --yes --skip-preview");
});

test("a second update migrates", async () => {
  example.edit({ 'active: "source"': 'active: "target"' });
  await example.runRoundTrips(async (side) => {
    for (const spec of stage.lab.specs) {
      const { code } = await stage.lab.host(spec.name).exec(["pgrep", "java"]);
      expect([spec.name, code]).toEqual([spec.name, spec.role === `${side}-zookeeper` ? 0 : 1]);
    }
  });
});
