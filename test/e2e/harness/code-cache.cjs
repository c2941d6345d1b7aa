/**
 * Lets Pulumi's Node processes start from V8's compiled code instead of from source, which saves about two seconds of
 * CPU time in each run of the CLI. Node 22 has this built in (NODE_COMPILE_CACHE), but CI runs Node 20.
 *
 * stage.ts loads this file through NODE_OPTIONS. The shells of `OperatorShell` do not inherit that, so Node's own module
 * loader is still tested.
 */
const { mkdirSync, readFileSync, renameSync, statSync, writeFileSync } = require("node:fs");
const Module = require("node:module");
const { dirname, join } = require("node:path");
const { deserialize, serialize } = require("node:v8");
const { constants, Script } = require("node:vm");

/** Pulumi's Node command: `run` for the program, `dynamic-provider` for the provider. Undefined in other processes. */
const command = /@pulumi\/pulumi\/cmd\/([\w-]+)/.exec(process.argv[1] ?? "")?.[1];
if (command) installCompileCache(join(__dirname, "../../../.lab/code-cache", command));

function installCompileCache(file) {
  const saved = readCache(file);
  const missing = [];
  const compileAsUsual = Module.prototype._compile;
  Module.prototype._compile = function (source, filename, format) {
    // Skips the cache for ES modules, shebang scripts, and code without a file name (which Pulumi loads from its
    // state).
    if (!filename || format === "module" || source.startsWith("#!"))
      return compileAsUsual.call(this, source, filename, format);
    // V8 validates cached code only by the length of the source, so the file's change time is compared too.
    const changed = statSync(filename).ctimeMs;
    const entry = saved.get(filename);
    const cachedData = entry?.changed === changed ? entry.code : undefined;
    const importModuleDynamically = constants.USE_MAIN_CONTEXT_DEFAULT_LOADER;
    const script = new Script(Module.wrap(source), { filename, cachedData, importModuleDynamically });
    if (!cachedData || script.cachedDataRejected) missing.push({ filename, changed, script });
    const args = [this.exports, createModuleRequire(this), this, filename, dirname(filename)];
    return script.runInThisContext().apply(this.exports, args);
  };
  // The cache is written on exit, when it includes every function that was compiled lazily.
  process.on("exit", () => {
    for (const { filename, changed, script } of missing)
      saved.set(filename, { changed, code: script.createCachedData() });
    if (missing.length > 0) writeCache(file, saved);
  });
}

function createModuleRequire(module) {
  return Object.assign((id) => module.require(id), Module.createRequire(module.filename));
}

function readCache(file) {
  try {
    return deserialize(readFileSync(file));
  } catch {
    return new Map(); // There is no cache yet, or another Node version wrote it.
  }
}

/** Replaces the cache file atomically, because the processes of other labs may be reading it. */
function writeCache(file, entries) {
  mkdirSync(dirname(file), { recursive: true });
  writeFileSync(`${file}.${process.pid}`, serialize(entries));
  renameSync(`${file}.${process.pid}`, file);
}
