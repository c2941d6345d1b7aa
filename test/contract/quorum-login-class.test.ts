/** The packaged class runs on production hosts, so it must be what a real compiler makes of QuorumLogin.java. */
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { QUORUM_LOGIN } from "../../core/zookeeper/security/quorum-login-class";
import { getCheckoutDir } from "../lab/layout";
import { runAndCapture, runOrThrow } from "../lab/shell";

/** Length of a class file's header: the magic number and the version (JVMS 4.1). */
const HEADER_BYTES = 8;
const CLASS_FILE = "QuorumLogin.class";

const folder = mkdtempSync(join(tmpdir(), "quorum-login-"));
const packaged = join(folder, "packaged");
const compiled = join(folder, "compiled");

beforeAll(async () => {
  mkdirSync(packaged);
  mkdirSync(compiled);
  writeFileSync(join(packaged, CLASS_FILE), QUORUM_LOGIN.base64, "base64");
  const source = join(getCheckoutDir(), "core/zookeeper/security/QuorumLogin.java");
  await runOrThrow(["javac", "--release", "8", "-g:none", "-d", compiled, source]);
});
afterAll(() => rmSync(folder, { recursive: true }));

test("the packaged class has the header and the code of its source: if not, run npm run java-classes", async () => {
  expect(readHeader(packaged)).toBe(readHeader(compiled));
  expect(await disassemble(packaged)).toBe(await disassemble(compiled));
});

test("a JVM verifies the packaged class and runs it as far as the lookup of ZooKeeper's classes", async () => {
  const { stderr } = await runAndCapture([
    "java",
    "-cp",
    packaged,
    "QuorumLogin",
    "principal",
    "section",
    "leader",
  ]);
  expect(stderr).toMatch(/ClassNotFoundException: .*SaslQuorumAuthLearner/);
});

function readHeader(classes: string): string {
  return readFileSync(join(classes, CLASS_FILE)).toString("hex", 0, HEADER_BYTES);
}

/**
 * Lists the members and their instructions. Compilers may order the constant pool differently, so the pool and the
 * indexes into it are left out. javap prints the value of each constant beside the instruction that uses it.
 */
async function disassemble(classes: string): Promise<string> {
  const listing = await runOrThrow(["javap", "-verbose", "-private", join(classes, CLASS_FILE)]);
  return listing
    .slice(listing.indexOf("public class"))
    .replace(/^Constant pool:\n( +#.*\n)*/m, "")
    .replace(/#\d+/g, "#")
    .replace(/ +/g, " ");
}
