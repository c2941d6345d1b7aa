/** A migration is refused if the metrics of its target would show names that the ACL of the root hides. */
import "./operator";
import { getMembers } from "./cluster";
import { parseSequence } from "./explorer/sequence";
import { createSimulator } from "./explorer/simulation";

const simulate = createSimulator();

test("an existing target that would show the hidden names is refused, unless that is accepted", async () => {
  const { driver, configuration } = await simulate(parseSequence("existing=true"));
  for (const server of getMembers(driver.cluster, "source")) server.hidesRoot = true;
  const migrate = async (notInherited: string[]) =>
    (
      await driver.up(
        { configuration: { ...configuration, active: "target", notInherited } },
        () => undefined,
      )
    ).error;
  expect(await migrate([])).toMatch(/notInherited: \[namespaceMetrics].*metrics-show-znode-names/s);
  expect(await migrate(["namespaceMetrics"])).toBe("");
});

test("a target that is installed with the defaults needs no such consent", async () => {
  const { driver, configuration } = await simulate(parseSequence("default; up"));
  for (const server of getMembers(driver.cluster, "source")) server.hidesRoot = true;
  const { error } = await driver.up(
    { configuration: { ...configuration, active: "target" } },
    () => undefined,
  );
  expect(error).toBe("");
});
