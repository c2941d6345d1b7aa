/** The arguments that earlier releases have stored under other names, and that no fixture has. */
import { SCHEMA_VERSION } from "../../../providers/lifecycle/state";
import { upgradeProperties } from "../../../providers/lifecycle/state-upgrades";

test.each([
  [1, { kind: "clickhouse", fence: "stopped", element: "zk" }, { pauseMode: "stopped" }],
  [1, { kind: "generic", fence: "stopped" }, { stopDuringPause: true }],
  [2, { kind: "clickhouse", configPath: "/etc/metrika.xml" }, {}],
  [2, { kind: "pegasus", canary: true, configPath: "/etc/config.ini" }, { configPath: "/etc/config.ini" }],
  [3, { kind: "generic", rollout: "oneByOne" }, {}],
  [4, { kind: "generic", rollout: "allAtOnce" }, { maxUnavailable: "100%" }],
  [4, { kind: "generic", maxUnavailable: 3 }, { maxUnavailable: 3 }],
  [4, { kind: "pegasus", acceptLost: true }, { allowIncompleteMetadata: true }],
])("version %d: the consumer %j is upgraded wherever a resource has it", (schemaVersion, stored, changed) => {
  const place = (consumer: object) => ({
    consumer,
    consumers: [consumer],
    __fromMigration: { consumers: { a: consumer } },
    migration: { consumers: { a: consumer }, target: { consumers: { a: consumer } } },
  });
  const expected = place({ kind: stored.kind, ...changed });
  expect(upgradeProperties({ ...place(stored), schemaVersion })).toEqual({
    ...expected,
    schemaVersion: SCHEMA_VERSION,
  });
  // Inputs and pending operations have no version.
  expect(upgradeProperties(place(stored))).toEqual(expected);
});

test("a standing consent of 0.5.0 is dropped, and a setting or a host of the same name is not", () => {
  const kept = { zooCfg: { fence: "1" }, hosts: { consumer: { fence: "1" } } };
  const stored = {
    acceptDataLoss: true,
    fence: "stopSource",
    target: { acceptEmptyMajority: true, ...kept },
  };
  expect(upgradeProperties(stored)).toEqual({ target: kept });
});

test("an ensemble whose migration repoints the consumers still only checks them", () => {
  expect(upgradeProperties({ __fromMigration: { keepsConsumers: true } })).toEqual({
    __fromMigration: { onlyChecksConsumers: true },
  });
});

test("a repointing loses its own verify, but not its migration's", () => {
  const migration = { verify: { a: [{ run: "true" }] } };
  expect(upgradeProperties({ consumer: {}, verify: [], migration })).toEqual({ consumer: {}, migration });
});

test("resources from before there were tokens get different ones, and a token is kept", () => {
  const getToken = (stored: object) => upgradeProperties({ schemaVersion: 2, ...stored })["instance"];
  expect(getToken({ selfUrn: "a", instance: "initial" })).toBe(getToken({ selfUrn: "a" }));
  expect(getToken({ selfUrn: "a" })).not.toBe(getToken({ selfUrn: "b" }));
  expect(getToken({ selfUrn: "a", instance: "3f9c" })).toBe("3f9c");
});
