/**
 * `npm run quorum-login`: compiles QuorumLogin.java for Java 8. The package ships the compiled class, so that hosts
 * need no compiler.
 */
import { execFileSync } from "node:child_process";
import { createHash } from "node:crypto";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { CHECKOUT } from "./setup/paths.mjs";

const directory = join(CHECKOUT, "core/zookeeper/security");
const source = join(directory, "QuorumLogin.java");
const classes = mkdtempSync(join(tmpdir(), "quorum-login-"));
try {
  execFileSync("javac", ["--release", "8", "-g:none", "-d", classes, source], { stdio: "inherit" });
  writeFileSync(
    join(directory, "quorum-login-class.ts"),
    `/** Generated from QuorumLogin.java by \`npm run quorum-login\`. Do not edit. */
export const QUORUM_LOGIN = {
  sourceSha256: "${createHash("sha256").update(readFileSync(source)).digest("hex")}",
  base64:
    "${readFileSync(join(classes, "QuorumLogin.class"), "base64")}",
};
`,
  );
} finally {
  rmSync(classes, { recursive: true });
}
