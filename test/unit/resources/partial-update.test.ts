/** Which of Pulumi's flags keep a migration from moving, around a fake resource. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import type { Lifecycle } from "../../../providers/lifecycle/lifecycle";
import { serveLifecycle } from "../../../providers/lifecycle/serve";
import { findUpdateProcess } from "../../../providers/process/engine-process";
import { createFakeCommand } from "./fake-command";

const MIGRATION = { consumers: { events: {} } };
const REFUSED = "[partial-update-unreviewed]";

function createLifecycle(flags: string | undefined, env = {}): Lifecycle {
  const move = async () => ({ id: "moved", outs: {} });
  const fake = { create: move, update: move } as unknown as Lifecycle;
  const readEngineCommand = () => ({
    argv: flags === undefined ? undefined : `pulumi up ${flags}`.split(" "),
    env,
  });
  return serveLifecycle("migration", fake, { ...createFakeCommand(), readEngineCommand });
}

test.each([
  ["--skip-preview --target urn", {}],
  ["-yf -t urn", {}],
  ["-yfturn", {}],
  ["--skip-preview --target-replace=urn", {}],
  ["--skip-preview --target=urn --target-dependents=false", {}],
  ["--skip-preview --exclude urn --exclude-dependents", {}],
  ["--target urn", { PULUMI_OPTION_SKIP_PREVIEW: "true" }],
])("pulumi up %s with %j is refused", async (flags, env) => {
  await expect(createLifecycle(flags, env).create(MIGRATION)).rejects.toThrow(REFUSED);
  await expect(createLifecycle(flags, env).update("id", {}, MIGRATION)).rejects.toThrow(REFUSED);
});

test.each([
  ["--skip-preview --replace urn -stest", MIGRATION],
  ["--yes --target urn", MIGRATION],
  ["--skip-preview --target urn --target-dependents", MIGRATION],
  ["--skip-preview --target urn", { consumers: {} }],
  ["--skip-preview --target urn", { ...MIGRATION, finalized: true }],
])("pulumi up %s applies %j", async (flags, inputs) => {
  await expect(createLifecycle(flags).create(inputs)).resolves.toMatchObject({ id: "moved" });
});

test("an update whose flags are unknown is refused if it has consumers", async () => {
  await expect(createLifecycle(undefined).create(MIGRATION)).rejects.toThrow("[update-flags-unknown]");
  await expect(createLifecycle(undefined).create({ consumers: {} })).resolves.toMatchObject({ id: "moved" });
});

test("the flags are found above the provider's shell, in a fake CLI of another name", async () => {
  const flags = ["up", "--skip-preview", "--target", "urn"];
  const cli = spawn("sh", ["-c", "sh -c 'echo $$; read line'; true", ...flags], { argv0: "pulumi-3.200" });
  const [pid] = (await once(cli.stdout, "data")) as [Buffer];
  const engine = findUpdateProcess(Number(pid));
  cli.stdin.end();
  await once(cli, "exit");
  expect(engine).toEqual({ pid: cli.pid, argv: expect.arrayContaining(flags) });
});
