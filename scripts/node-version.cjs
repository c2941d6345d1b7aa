/**
 * Refuses a Node.js that is older than package.json allows, before it meets syntax or a module that it cannot load. The
 * npm scripts preload this file with `node -r`, and the package's entry points call its copy in dist/ (`bundle.mjs`).
 * It must keep to syntax that old releases can parse.
 */
const { name, engines } = require("../package.json");

const minimum = parseInt(engines.node.replace(">=", ""));
const isSupported = parseInt(process.versions.node) >= minimum;
const refusal = `${name} needs Node.js ${minimum} or newer, but ${process.execPath} is ${process.versions.node}, so upgrade it and run the same command again.`;

/** For a program that owns its process. */
exports.exitIfUnsupported = () => {
  if (isSupported) return;
  console.error(refusal);
  process.exit(1);
};

/**
 * For a module that Pulumi loads. Pulumi prints only the message of a program's error that has the mark of its `RunError`,
 * and the stack of any error of a provider. Its SDK is not imported, because it may not load in this Node.js.
 */
exports.throwIfUnsupported = () => {
  if (!isSupported) throw Object.assign(new Error(refusal), { __pulumiRunError: true, stack: "" });
};

if (module.isPreloading) exports.exitIfUnsupported();
