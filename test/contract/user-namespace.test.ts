/** The namespace of a lab without root. The tests run as `nobody`, who has no subordinate ids. */
import { chownSync, cpSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { getCheckoutDir } from "../lab/layout";
import { runAndCapture } from "../lab/shell";

const NOBODY = 65534;
const AS_NOBODY = ["setpriv", `--reuid=${NOBODY}`, `--regid=${NOBODY}`, "--clear-groups"];

// The scripts are copied, because the checkout may be in root's home directory.
const home = mkdtempSync(join(tmpdir(), "rootless-"));
const node = ["env", "--chdir", home, `XDG_CACHE_HOME=${home}`, process.execPath];
beforeAll(() => {
  cpSync(join(getCheckoutDir(), "scripts"), join(home, "scripts"), { recursive: true });
  chownSync(home, NOBODY, NOBODY);
});
afterAll(() => rmSync(home, { recursive: true }));

test("a program can create a host's network and set its groups, and its exit code is returned", async () => {
  const inside = `child_process.execSync("ip netns add host"); process.setgroups([]); process.exit(7)`;
  const outside = `import { runNodeWithLabAccess } from "./scripts/setup/user-namespace.mjs";
    process.exitCode = await runNodeWithLabAccess(["-e", ${JSON.stringify(inside)}]);`;
  const output = await runAndCapture([...AS_NOBODY, ...node, "--input-type=module", "-e", outside]);
  expect(output).toMatchObject({ code: 7, stderr: "" });
});

test.each([
  ["setup.mjs", "--for", "round-trip"],
  ["lab.mjs", "exec", "zk-old1"],
])("%s prints the options once if user namespaces are forbidden", async (script, ...args) => {
  // The limit applies only below this namespace, and the namespace that makes the user unprivileged uses it up.
  const forbid = `echo 1 >/proc/sys/user/max_user_namespaces && exec unshare --map-user=1 --map-group=1 "$@"`;
  const prefix = [...AS_NOBODY, "unshare", "--map-root-user", "sh", "-c", forbid, "sh"];
  const { code, stdout, stderr } = await runAndCapture([...prefix, ...node, `scripts/${script}`, ...args]);
  expect([code, stdout]).toEqual([1, ""]);
  expect(stderr.match(/user\.max_user_namespaces|as root|CONTRIBUTING\.md|^ +at /gm)).toEqual([
    "user.max_user_namespaces",
    "as root",
    "CONTRIBUTING.md",
  ]);
});
