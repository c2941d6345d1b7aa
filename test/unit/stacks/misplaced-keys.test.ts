/** Tests the detection of settings that Pulumi would silently ignore because they are not nested under `config:`. */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { formatProblem } from "../../../core/engine/errors";
import { checkMisplacedKeys } from "../../../stacks/misplaced-keys";

const directory = mkdtempSync(join(tmpdir(), "misplaced-"));
afterAll(() => rmSync(directory, { recursive: true }));

const listMisplacedKeyProblems = (text: string) => {
  writeFileSync(join(directory, "Pulumi.production.yaml"), text);
  return checkMisplacedKeys(directory, "production", "pulumi-zookeeper").map(formatProblem);
};

test("an unindented setting at the end of the file is reported", () => {
  const config = "config:\n  pulumi-zookeeper:active: source\n";
  expect(
    listMisplacedKeyProblems(`${config}pulumi-zookeeper:verify:\n  clickhouse:\n    - run: check\n`),
  ).toEqual([
    "Pulumi.production.yaml: pulumi-zookeeper:verify: found this setting beside `config:`, where Pulumi ignores it; " +
      "expected all settings below `config:`. Indent it by two spaces, and move it there. [setting-misplaced]",
  ]);
  expect(listMisplacedKeyProblems(`${config}encryptionsalt: v1:abc\n`)).toEqual([]);
});

test("a missing or empty stack file has no problems", () => {
  expect(listMisplacedKeyProblems("")).toEqual([]);
  expect(checkMisplacedKeys(directory, "another", "pulumi-zookeeper")).toEqual([]);
});
