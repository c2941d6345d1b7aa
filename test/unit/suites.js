/**
 * Groups the unit test files into suites. Jest loads every module again for each file, which takes longer than most
 * tests, so a full run loads the files through a few `*.suite.ts` entry files instead.
 *
 * Some calls, such as `jest.mock`, affect everything in a module registry. So a test file joins the nearest suite in or
 * above its directory that imports the same fixtures with such calls. If there is none, or if the file makes such a
 * call itself, it runs alone. A file that changes shared state in another way says so with the tag `@registryWide`.
 *
 * This is JavaScript because Jest's configuration imports it.
 */
const { existsSync, readdirSync, readFileSync } = require("node:fs");
const { dirname, join, relative, resolve, sep } = require("node:path");

const REGISTRY_WIDE_CALLS = [
  /@registryWide\b/,
  /\bjest\s*\.(mock|doMock|resetModules|setTimeout|useFakeTimers)\b/,
  /\b(setMocks|setAllConfig)\(/,
  // Jest stores snapshots under the name of the entry file.
  /\.to\w*Match\w*Snapshot\(/,
];
/** A fixture is loaded once, so its hooks would apply only to the first test file that imports it. */
const TOP_LEVEL_HOOK = /^(before|after)(Each|All)\(/m;
const RELATIVE_IMPORT = /^import (?!type )[^"]*"(\.[^"]*)"/gm;

/** Maps the path of each unit test file to the file through which it runs: a suite, or itself. */
function assignEntryFiles(root = __dirname) {
  const files = readdirSync(root, { recursive: true })
    .map((name) => join(root, name))
    .sort();
  const suites = files
    .filter((file) => file.endsWith(".suite.ts"))
    .map((file) => ({ file, directory: dirname(file) + sep, key: getRegistryKey(file, root) }))
    .sort((first, second) => second.directory.length - first.directory.length);
  const findEntryFile = (file) => {
    const key = getRegistryKey(file, root);
    return suites.find((suite) => file.startsWith(suite.directory) && suite.key === key)?.file ?? file;
  };
  return new Map(
    files.filter((file) => file.endsWith(".test.ts")).map((file) => [file, findEntryFile(file)]),
  );
}

/** Loads each of the suite's test files in its own `describe` block, which limits the file's hooks to its own tests. */
function loadSuite(suiteFile) {
  for (const [file, entryFile] of assignEntryFiles()) {
    if (entryFile !== suiteFile) continue;
    describe(relative(__dirname, file), () => {
      afterAll(() => jest.restoreAllMocks());
      require(file);
    });
  }
}

/** Names the files with registry-wide effects among `start` and the fixtures that it imports, directly or not. */
function getRegistryKey(start, root) {
  const files = new Set([start]);
  const withEffects = [];
  for (const file of files) {
    const text = readFileSync(file, "utf8");
    const patterns = file === start ? REGISTRY_WIDE_CALLS : [...REGISTRY_WIDE_CALLS, TOP_LEVEL_HOOK];
    if (patterns.some((pattern) => pattern.test(text))) withEffects.push(file);
    for (const [, specifier] of text.matchAll(RELATIVE_IMPORT)) {
      const imported = resolve(dirname(file), `${specifier}.ts`);
      if (imported.startsWith(root + sep) && existsSync(imported)) files.add(imported);
    }
  }
  return withEffects.sort().join();
}

module.exports = { assignEntryFiles, loadSuite };
