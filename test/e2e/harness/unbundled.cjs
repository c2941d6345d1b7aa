/** Makes this process run the modules in dist/ instead of their bundles, so that a test can replace their functions. */
const Module = require("node:module");

const loadFile = Module._extensions[".js"];
Module._extensions[".js"] = (loaded, filename) => {
  if (!/\/dist\/(cli|providers)\/[\w-]+\.bundle\.js$/.test(filename)) return loadFile(loaded, filename);
  loaded.exports = require(filename.replace(/\.bundle\.js$/, ".js"));
};
