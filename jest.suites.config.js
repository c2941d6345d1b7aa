/** Runs every unit test through the entry files that test/unit/suites.js assigns. To select files, use jest.config.js. */
const { relative } = require("node:path");
const config = require("./jest.config");
const { assignEntryFiles } = require("./test/unit/suites");

const entryFiles = [...new Set(assignEntryFiles().values())];

module.exports = {
  ...config,
  projects: [
    {
      ...config.projects.find(({ displayName }) => displayName === "unit"),
      testMatch: entryFiles.map((file) => `<rootDir>/${relative(__dirname, file)}`),
    },
  ],
};
