/** A script must write lasting files through `core/host/flush.sh`. This lists every script that writes or renames by itself. */
import { globSync, readFileSync } from "node:fs";
import { basename, join } from "node:path";

const CORE = join(__dirname, "../../../core");

const WRITES =
  /(^|[\s;&|({])(mv|cp|tee|sed -i)\s+[^|\s]|\sof=|(^|[\s\d<])>>? ?(?!"?\/dev\/|\/proc\/|&)["$a-z./]/;

/** Their files are locks, trials, or state that must end with a reboot. */
const TEMPORARY = `
  await-barrier check-file-access enter-turn find-obstacles firewall guard hold-lock keeper launch-restart log-to-console
  mark nat paths-and-locks policies proxy restart-meta run-keytool run-quorum-login start start-offline stop-server try-login try-tools
  zookeeper-srvr`;
/** These build a file under a temporary name, and finish with `move_durably`. */
const STAGED = "copy-original mark-closed receive-file unpack";
/** These change files in place, or rename several at once, and flush them afterwards. */
const SELF_FLUSHING =
  "append back-up disable-server enable-server flush install-staged-files overwrite-file restore stage-file take-turn";
/** A caller or the keeper flushes for them. */
const FLUSHED_BY_OTHERS = "begin-forwarding copy-attributes numbered-copy";

const split = (names: string) => names.trim().split(/\s+/);

const writers = globSync("**/*.sh", { cwd: CORE })
  .map((path) => ({
    name: basename(path, ".sh"),
    lines: readFileSync(join(CORE, path), "utf8")
      .split("\n")
      .filter((line) => !/^\s*#/.test(line)),
  }))
  .filter(({ lines }) => lines.some((line) => WRITES.test(line)));

test("no other script writes a file by itself", () => {
  const listed = [TEMPORARY, STAGED, SELF_FLUSHING, FLUSHED_BY_OTHERS].flatMap(split);
  expect(writers.map(({ name }) => name).sort()).toEqual(listed.sort());
});

test.each([
  [STAGED, /move_durably /],
  [SELF_FLUSHING, /flush_paths |conv=\S*fsync/],
])("%s call %s", (names, call) => {
  const lacking = writers.filter(
    ({ name, lines }) => split(names).includes(name) && !lines.some((line) => call.test(line)),
  );
  expect(lacking.map(({ name }) => name)).toEqual([]);
});
