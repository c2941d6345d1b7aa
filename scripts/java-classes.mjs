/**
 * `npm run java-classes`: compiles the two Java sources for Java 8. The package ships the compiled classes, so that hosts
 * need no compiler. The metrics provider needs the jars that `npm run setup` has fetched.
 */
import { execFileSync } from "node:child_process";
import { createHash } from "node:crypto";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { CHECKOUT, getZooKeeperReleasePaths, PUBLISHED_PROCEDURE_ZOOKEEPER } from "./setup/paths.mjs";

const CLASSES = [
  { directory: "security", name: "QuorumLogin", file: "quorum-login-class.ts", constant: "QUORUM_LOGIN" },
  {
    directory: "config",
    name: "PulumiMetricsProvider",
    file: "metrics-provider-class.ts",
    constant: "METRICS_PROVIDER",
  },
];

const work = mkdtempSync(join(tmpdir(), "java-classes-"));
try {
  const { release, home } = getZooKeeperReleasePaths({
    side: "target",
    version: PUBLISHED_PROCEDURE_ZOOKEEPER,
  });
  execFileSync("tar", ["-xzf", release, "-C", work]);
  const options = [
    "--release",
    "8",
    "-g:none",
    "-proc:none",
    "-cp",
    join(work, basename(home), "lib/*"),
    "-d",
    work,
  ];
  for (const { directory, name, file, constant } of CLASSES) {
    const source = join(CHECKOUT, "core/zookeeper", directory, `${name}.java`);
    execFileSync("javac", [...options, source], { stdio: "inherit" });
    writeFileSync(
      join(CHECKOUT, "core/zookeeper", directory, file),
      `/** Generated from ${name}.java by \`npm run java-classes\`. Do not edit. */
export const ${constant} = {
  sourceSha256: "${createHash("sha256").update(readFileSync(source)).digest("hex")}",
  base64:
    "${readFileSync(join(work, `${name}.class`), "base64")}",
};
`,
    );
  }
} finally {
  rmSync(work, { recursive: true });
}
