/**
 * Lets Pulumi's Node processes start from V8's compiled code instead of from source. That saves about two seconds of
 * CPU time in each run of the CLI. From version 22 on Node has this built in (NODE_COMPILE_CACHE), but CI has Node 20.
 *
 * stage.ts loads this file through NODE_OPTIONS. The journey `installed-elsewhere` does not, so Node's own way to load
 * the package is still tested.
 */
const { mkdirSync, readFileSync, renameSync, statSync, writeFileSync } = require("node:fs");
const Module = require("node:module");
const { dirname, join } = require("node:path");
const { deserialize, serialize } = require("node:v8");
const { constants, Script } = require("node:vm");

/** `run` is the program, `dynamic-provider` the provider. Other processes only inherit NODE_OPTIONS. */
const command = /@pulumi\/pulumi\/cmd\/([\w-]+)/.exec(process.argv[1] ?? "")?.[1];
if (command) useCache(join(__dirname, "../../../.lab/code-cache", command));

function useCache(file) {
  const saved = read(file);
  const missing = [];
  const compileAsUsual = Module.prototype._compile;
  Module.prototype._compile = function (source, filename, format) {
    // The provider's text from Pulumi's state has no file.
    if (!filename || format === "module" || source.startsWith("#!"))
      return compileAsUsual.call(this, source, filename, format);
    // V8 itself only checks that the length of the source is the same.
    const changed = statSync(filename).ctimeMs;
    const entry = saved.get(filename);
    const cachedData = entry?.changed === changed ? entry.code : undefined;
    const importModuleDynamically = constants.USE_MAIN_CONTEXT_DEFAULT_LOADER;
    const script = new Script(Module.wrap(source), { filename, cachedData, importModuleDynamically });
    if (!cachedData || script.cachedDataRejected) missing.push({ filename, changed, script });
    const args = [this.exports, requireOf(this), this, filename, dirname(filename)];
    return script.runInThisContext().apply(this.exports, args);
  };
  // At the end, the code includes every function that has run.
  process.on("exit", () => {
    for (const { filename, changed, script } of missing)
      saved.set(filename, { changed, code: script.createCachedData() });
    if (missing.length > 0) write(file, saved);
  });
}

function requireOf(module) {
  return Object.assign((id) => module.require(id), Module.createRequire(module.filename));
}

function read(file) {
  try {
    return deserialize(readFileSync(file));
  } catch {
    return new Map(); // The first run, or a file from another Node.
  }
}

/** Renames it into place, because the processes of other labs may be reading it. */
function write(file, entries) {
  mkdirSync(dirname(file), { recursive: true });
  writeFileSync(`${file}.${process.pid}`, serialize(entries));
  renameSync(`${file}.${process.pid}`, file);
}
