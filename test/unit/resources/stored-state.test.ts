/** Stack state from another release must still load its providers, and an incompatible state must get a clear error. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { ensembleLifecycle } from "../../../providers/zookeeper-ensemble";
import { extractArguments, SCHEMA_VERSION } from "../../../providers/lifecycle/lifecycle";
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

  test.each([SCHEMA_VERSION - 1, SCHEMA_VERSION + 1])(
    "refuses schema version %d before reading any argument",
    async (schemaVersion) => {
      const state = { schemaVersion };
      const refusal = {
        code: "stored-format-unsupported",
        message: expect.stringMatching(
          `found schema version ${schemaVersion}.*install the release that wrote it`,
        ),
      };
      await expect(resource.diff("id", state, {})).rejects.toMatchObject(refusal);
      await expect(resource.update("id", state, {})).rejects.toMatchObject(refusal);
      await expect(resource.read("id", state)).rejects.toMatchObject(refusal);
      await expect(resource.delete("id", state)).rejects.toMatchObject(refusal);
    },
  );
});

test("a flag of another type is refused, and not taken for an absent one", async () => {
  await expect(ensembleLifecycle.update("id", { neverRan: "true" }, {})).rejects.toMatchObject({
    code: "stored-format-unsupported",
    message: expect.stringContaining("neverRan"),
  });
});

test("no property that is stored beside the arguments is taken for an argument", () => {
  const stored = `__provider __defaults selfUrn instance schemaVersion plan __finalizePlan rollbackPlan timeline drift incomplete neverRan
    lostHosts unsettled connectString servers activeSide standsAlone keepsConsumers writePauseSeconds report changed`;
  expect(extractArguments(Object.fromEntries(stored.split(/\s+/).map((name) => [name, true])))).toEqual({});
});
