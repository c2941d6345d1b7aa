/** Root on one old host writes lines into its journal. Nothing of them runs, and they stay on that host. */
import { caller, CLICKHOUSE, fake, migration, NEW, OLD, preview } from "./fake-migration";
import { existsSync } from "node:fs";
import { join } from "node:path";
import { moveTo } from "../../../core/engine/operation";
import { stepsOf } from "../../../core/engine/step";
import { toStored, type StoredPlan } from "../../../core/engine/stored-plan";
import { folderOf } from "../../../core/journal/folder";
import { withChoices } from "../../../core/migration/decide/choices";
import { migrationId, type MigrationArgs } from "../../../core/migration/args";
import { moveData } from "../../../core/migration/migration";
import { planMoveOffline } from "../../../core/migration/plan/offline";
import { previewMigration } from "../../../core/migration/preview";
import { sidesOf, withTraitsThen } from "../../../core/migration/sides";
import { withMigrationSession } from "../../../core/migration/session/open";
import { runWith } from "../engine/scene";
import { FakeHost } from "../runtime";

const journalOf = (desired: MigrationArgs) => `${folderOf(migrationId(desired))}/journal.jsonl`;
const holders = (desired: MigrationArgs, text: string) =>
  [...OLD, ...NEW].filter((name) => fake.runtime.host(name).files.get(journalOf(desired))?.includes(text));
const readLocked = (desired: MigrationArgs) =>
  withMigrationSession(desired, caller, (session) => session.runs());

function write(desired: MigrationArgs, lines: readonly unknown[], hosts = ["zk-old3"]): void {
  const text = lines.map((one) => JSON.stringify(one)).join("\n");
  for (const name of hosts) fake.runtime.host(name).files.set(journalOf(desired), Buffer.from(text));
}

/** A move that was interrupted in this step. */
function interrupted(step: object, { run = "r", ...more }: Partial<StoredPlan> & { run?: string } = {}) {
  const steps = [{ id: "x", says: "x", undo: "clean up", hasUndo: true, ...step }];
  const plan = { title: "move", operation: moveTo("target"), stages: [{ phase: "prepare", steps }], ...more };
  return [
    { run, seq: 0, at: "2026-01-01T00:00:00Z", event: "begin", format: 2, owner: "ana", number: 99, plan },
    { run, seq: 1, at: "2026-01-01T00:00:01Z", event: "intent", step: steps[0]?.id },
  ];
}

function touching(proof: string) {
  const touch = { run: `touch ${proof}` };
  return { host: "ops", kind: "user.command", params: { command: touch, undo: [touch] } };
}

test.each([[["zk-old3"]], [OLD]])(
  "two lines in the journal of %j run no command on the operator's machine",
  async (hosts) => {
    const desired = migration({ active: "source" });
    const proof = join(fake.folder, "ran");
    write(desired, interrupted(touching(proof)), hosts);
    await expect(moveData(desired, "source", caller)).rejects.toThrow("None of it was run");
    const copiedTo = holders(desired, "touch").filter((name) => !hosts.includes(name));
    expect({ ran: existsSync(proof), copiedTo }).toEqual({ ran: false, copiedTo: [] });
  },
);

test("nor do they in the format of version 0.2, and the refusal warns against going back to it", async () => {
  const desired = migration({ active: "source" });
  const proof = join(fake.folder, "ran");
  const { params: args, ...step } = touching(proof);
  write(
    desired,
    interrupted({ ...step, args }).map((line) => ({ ...line, format: undefined })),
  );
  await expect(moveData(desired, "source", caller)).rejects.toThrow("0.2 would run its commands");
  expect([existsSync(proof), holders(desired, "touch")]).toEqual([false, ["zk-old3"]]);
});

test("a run of a later format is not passed over", async () => {
  const desired = migration();
  write(desired, [{ ...interrupted({})[0], format: 3 }]);
  await expect(readLocked(desired)).rejects.toMatchObject({ code: "journal-format-newer" });
});

test("nor is such a run resumed, though it has the fingerprint of the arguments", async () => {
  const desired = migration();
  const proof = join(fake.folder, "ran");
  write(
    desired,
    interrupted(touching(proof), {
      choices: withChoices(planMoveOffline(desired, "target"), desired).choices,
    }),
  );
  expect(await preview(desired)).toContain(`touch ${proof}`);
  await expect(moveData(desired, "target", caller)).rejects.toThrow("None of it was run");
  expect(existsSync(proof)).toBe(false);
});

test("whatever a journal says of one of the user's commands, the user's own is shown and run", async () => {
  const [forged, own] = [join(fake.folder, "forged"), join(fake.folder, "own")];
  const writers = { pause: ["true"], resume: [`touch ${own}`] };
  const desired = migration({ active: "source", consumers: [{ ...CLICKHOUSE, writers }] });
  write(
    desired,
    interrupted({
      ...touching(forged),
      params: { consumer: "ck", list: "pause", index: 0 },
      undo: `touch ${forged}`,
    }),
  );
  expect(await previewMigration(desired, caller)).toMatchObject({
    plan: { steps: [`01 ops  touch ${own}`] },
  });
  await moveData(desired, "source", caller);
  expect([existsSync(forged), existsSync(own)]).toEqual([false, true]);
});

test("the preview refuses, and shows the command instead of the step's own words", async () => {
  const desired = migration({ active: "source" });
  write(desired, interrupted(touching("/pwned")));
  const shown = await preview(desired);
  expect(shown).toContain("touch /pwned");
  expect(shown).not.toContain("clean up");
});

test("harmless words for one of our own steps are replaced by its own", async () => {
  const desired = migration({ active: "source" });
  const start = stepsOf(planMoveOffline(desired, "target")).find(({ kind }) => kind === "zk.start");
  write(desired, interrupted({ ...start, undo: "look\u001b[8m" }));
  expect(await previewMigration(desired, caller)).toMatchObject({
    plan: { steps: ["01 zk-new1  stop"] },
  });
});

test("lines that are not entries count as not written, and are not copied", async () => {
  const desired = migration();
  const climbing = interrupted(
    { host: "zk-new1", kind: "zk.setAside", params: {} },
    { run: "x/../../../etc" },
  );
  write(desired, [null, 7, {}, { ...climbing[0], run: "r", plan: { stages: 1 } }, ...climbing]);
  expect(await readLocked(desired)).toEqual([]);
  expect(holders(desired, "null")).toEqual(["zk-old3"]);
});

test("the user's own run is copied to hosts that lack it, but not a forged result in it", async () => {
  const desired = migration();
  const lines = interrupted({}, toStored(planMoveOffline(desired, "target")));
  const result = { path: "/etc/shadow" };
  write(desired, [...lines, { ...lines[1], seq: 2, event: "done", step: "fold", found: "", result }]);
  await readLocked(desired);
  expect(holders(desired, '"begin"')).toEqual([...OLD, ...NEW]);
  expect(holders(desired, "shadow")).toEqual(["zk-old3"]);
});

test("a run that has ended on a quorum is copied, though a consumer was removed since", async () => {
  const desired = migration();
  const before = migration({ consumers: [CLICKHOUSE] });
  const lines = interrupted({}, toStored(planMoveOffline(before, "target")));
  write(desired, [...lines, { ...lines[1], seq: 2, event: "end", outcome: "taken back" }], OLD);
  await readLocked(desired);
  expect(holders(desired, '"begin"')).toEqual([...OLD, ...NEW]);
});

test("the limits of a stopped source bring no command and no folder into the plan of a rollback", () => {
  const source = sidesOf(migration(), "target").from;
  const limits = { version: "3.4.14", juteMaxBuffer: 5, extendedTypes: false };
  const args = {
    from: "zk-old1",
    acceptDataLoss: false,
    originLimits: { ...limits, start: "touch /pwned", dataDir: "/etc" },
  };
  const steps = [{ id: "stage", host: "zk-new1", kind: "zk.stage", says: "", params: args }];
  const forward = runWith({
    plan: { title: "", operation: moveTo("target"), stages: [{ phase: "prepare", steps }] },
  });
  expect(withTraitsThen(source, { servers: [] }, forward)).toEqual(source.with(limits));
});

test("the three old hosts are enough for the lock and the journal if five new ones are gone", async () => {
  const { target } = migration();
  const more = ["zk-new4", "zk-new5"].map(
    (name, at) => [name, { connection: { host: `10.0.0.2${at + 4}` } }] as const,
  );
  const desired = migration({
    target: { ...target, hosts: { ...target.hosts, ...Object.fromEntries(more) } },
  });
  for (const name of Object.keys(desired.target.hosts))
    fake.runtime.hosts.set(name, Object.assign(new FakeHost(name), { down: "no route" }));
  expect(await readLocked(desired)).toEqual([]);
});
