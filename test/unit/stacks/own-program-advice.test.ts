/** Advice names configuration keys only in a project whose program reads them. */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { runsPackagedProgram } from "../../../core/configuration/project";
import { adviseForOwnProgram } from "../../../core/engine/remedy";
import { listTableCells } from "../../../core/migration/state/allowed-operations";

let project: string;

beforeEach(() => {
  project = mkdtempSync(join(tmpdir(), "project-"));
  jest.spyOn(process, "cwd").mockReturnValue(project);
});
afterEach(() => {
  adviseForOwnProgram(false);
  jest.restoreAllMocks();
  rmSync(project, { recursive: true });
});

test.each([
  ["node_modules/pulumi-zookeeper/dist/index.js", true],
  ["dist/index.js", false],
  ["index.ts", false],
])("main: %s is the packaged program: %s", (main, isPackaged) => {
  mkdirSync(join(project, "node_modules/pulumi-zookeeper"), { recursive: true });
  writeFileSync(
    join(project, "node_modules/pulumi-zookeeper/package.json"),
    '{ "name": "pulumi-zookeeper" }',
  );
  writeFileSync(join(project, "package.json"), '{ "name": "own" }');
  writeFileSync(join(project, "Pulumi.yaml"), `name: own\nmain: ${main}\n`);
  expect(runsPackagedProgram()).toBe(isPackaged);
});

test("the refusals of a user's own program name arguments, with the same remedies", () => {
  const listRefusals = () => listTableCells().flatMap(({ refusals }) => refusals.target ?? []);
  const packaged = listRefusals();
  adviseForOwnProgram(true);
  const own = listRefusals();
  expect(JSON.stringify(packaged)).toContain("pulumi config set active source && pulumi up");
  expect(JSON.stringify(own)).not.toMatch(/pulumi config|under options/);
  expect(own.map(({ remedies }) => remedies)).toEqual(packaged.map(({ remedies }) => remedies));
});

test("a refused upgrade names distribution, since the stack may have no version", () => {
  const cell = listTableCells().find(
    ({ operation, state }) => operation === "change the version" && state === "migrated",
  );
  expect(cell?.refusals.target?.fix).toContain("Undo your change to distribution");
});
