import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join, relative } from "node:path";
import { assignEntryFiles } from "./suites";

const FILES = {
  "top.suite.ts": "",
  "new/plain.test.ts": "",
  "new/mocked.test.ts": 'import "../old/mocks";',
  "old/plain.suite.ts": "",
  "old/mocked.suite.ts": 'import "./mocks";',
  "old/mocks.ts": 'jest.mock("ssh2");',
  "old/indirect.ts": 'import {\n  fake,\n} from "./mocks";',
  "old/hooks.ts": "beforeEach(reset);",
  "old/deep/plain.test.ts": "beforeEach(reset);",
  "old/mocked.test.ts": 'import "./indirect";',
  "old/own-mock.test.ts": 'import "./mocks";\njest.mock("node:fs");',
  "old/hooks.test.ts": 'import "./hooks";',
  "old/snapshot.test.ts": "expect(plan).toMatchSnapshot();",
};

let root: string;
beforeEach(() => (root = mkdtempSync(join(tmpdir(), "suites-"))));
afterEach(() => rmSync(root, { recursive: true }));

test("every test file joins the nearest suite with the same mocks, or runs alone", () => {
  for (const [name, text] of Object.entries(FILES)) {
    mkdirSync(dirname(join(root, name)), { recursive: true });
    writeFileSync(join(root, name), text);
  }
  const assigned = [...assignEntryFiles(root)].map((paths) => paths.map((path) => relative(root, path)));
  expect(Object.fromEntries(assigned)).toEqual({
    "new/plain.test.ts": "top.suite.ts",
    "new/mocked.test.ts": "new/mocked.test.ts",
    "old/deep/plain.test.ts": "old/plain.suite.ts",
    "old/mocked.test.ts": "old/mocked.suite.ts",
    "old/own-mock.test.ts": "old/own-mock.test.ts",
    "old/hooks.test.ts": "old/hooks.test.ts",
    "old/snapshot.test.ts": "old/snapshot.test.ts",
  });
});
