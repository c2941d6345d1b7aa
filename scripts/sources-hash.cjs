/**
 * Computes a fingerprint of everything that is compiled into dist/. build.mjs stores it with each build, so that an
 * edited source never runs as an old build.
 */
const { createHash } = require("node:crypto");
const { readFileSync, readdirSync } = require("node:fs");
const { join } = require("node:path");

const root = join(__dirname, "..");
const compiled = ["cli", "components", "core", "providers", "stacks"];

/** @returns {string} hex SHA-256 over names and contents of the compiled sources */
exports.hashSources = function hashSources() {
  const files = compiled
    .flatMap((directory) =>
      readdirSync(join(root, directory), { recursive: true })
        .map((name) => join(directory, String(name)))
        .filter((name) => /\.(tsx?|json|sh|awk|py)$/.test(name)),
    )
    .sort();
  const hash = createHash("sha256");
  const buildFiles = [
    "tsconfig.json",
    "tsconfig.build.json",
    "scripts/bundle.mjs",
    "scripts/node-version.cjs",
  ];
  for (const file of ["index.ts", ...buildFiles, ...files]) {
    hash.update(`${file}\0`).update(readFileSync(join(root, file)));
  }
  return hash.digest("hex");
};
