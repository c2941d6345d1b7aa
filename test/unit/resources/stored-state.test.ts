/** Stack state from another release must still load its providers, and an incompatible state must get a clear error. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { ensembleLifecycle } from "../../../providers/zookeeper-ensemble";
import { extractArguments } from "../../../providers/lifecycle/lifecycle";
import { SCHEMA_VERSION } from "../../../providers/lifecycle/state";
import { migrationLifecycle } from "../../../providers/zk-data-migration";
import type { ResourceKind } from "../../../providers/lifecycle/current-settings";
import { serveLifecycle } from "../../../providers/lifecycle/serve";
import { createFakeCommand } from "./fake-command";
import { monitoringLifecycle } from "../../../providers/zookeeper-monitoring";
import { repointLifecycle } from "../../../providers/consumer-repoint";

test("the package still exports the entry point and the names that stored providers refer to", () => {
  const { exports } = JSON.parse(readFileSync(join(__dirname, "../../../package.json"), "utf8")) as {
    exports: Record<string, unknown>;
  };
  expect(exports).toHaveProperty(["./dist/providers/server"]);
  const server = readFileSync(join(__dirname, "../../../providers/server.ts"), "utf8");
  for (const name of ["ensemble", "migration", "repoint"]) expect(server).toContain(`export const ${name} =`);
});

describe.each(
  Object.entries({
    ensemble: ensembleLifecycle,
    migration: migrationLifecycle,
    monitoring: monitoringLifecycle,
    repoint: repointLifecycle,
  }),
)("%s", (kind, lifecycle) => {
  const resource = serveLifecycle(kind as ResourceKind, lifecycle, createFakeCommand());

  test("refuses a newer schema version before reading any argument", async () => {
    const schemaVersion = SCHEMA_VERSION + 1;
    const state = { schemaVersion };
    const refusal = {
      code: "stored-format-unsupported",
      message: expect.stringMatching(`has format ${schemaVersion},.*Install that release`),
    };
    await expect(resource.check(state, {})).rejects.toMatchObject(refusal);
    await expect(resource.diff("id", state, {})).rejects.toMatchObject(refusal);
    await expect(resource.update("id", state, {})).rejects.toMatchObject(refusal);
    await expect(resource.read("id", state)).rejects.toMatchObject(refusal);
    await expect(resource.delete("id", state)).rejects.toMatchObject(refusal);
  });
});

test("a flag of another type is refused, and not taken for an absent one", async () => {
  await expect(ensembleLifecycle.update("id", { neverRan: "true" }, {})).rejects.toMatchObject({
    code: "stack-state-invalid",
    message: expect.stringContaining("neverRan"),
  });
});

test("no property that is stored beside the arguments is taken for an argument", () => {
  const stored = `__provider __defaults selfUrn instance schemaVersion plan __finalizePlan rollbackPlan timeline drift incomplete neverRan
    lostHosts unsettled connectString servers activeSide standsAlone isIndependent onlyChecksConsumers writePauseSeconds jobsStoppedSeconds report changed`;
  expect(extractArguments(Object.fromEntries(stored.split(/\s+/).map((name) => [name, true])))).toEqual({});
});
