/**
 * Checks whether a file can be replaced, without changing it. Otherwise we would notice a problem only after the file's
 * consumer is fenced. Mount points are fine: they are written in place.
 */
import type { Problem } from "../engine/errors";
import type { Host } from "../host/contract";
import { IS_MOUNTED } from "./in-place";
import { checkLinks } from "../host/safe-paths";

const EXPECTED = "a file that can be replaced";

export async function checkReplace(host: Host, path: string): Promise<Problem[]> {
  const unsafeLinks = await checkLinks(host, [path]);
  if (unsafeLinks.length > 0) return unsafeLinks;
  const { stdout } = await host.script(LOOK, [path]);
  return stdout.split("\n").flatMap((line) => {
    const [kind = "", ...rest] = line.split(" ");
    const told = OBSTACLES[kind];
    return told ? [{ where: `${host.name}:${path}`, expected: EXPECTED, ...told(rest.join(" ")) }] : [];
  });
}

const OBSTACLES: Readonly<Record<string, (detail: string) => Pick<Problem, "code" | "found" | "fix">>> = {
  file: (reason) => ({
    code: "file-not-writable",
    found: `a file that cannot be opened for writing: ${reason}`,
    fix: "Make it writable: change its mode or how its disk is mounted, or set sudo: true for this host.",
  }),
  attributes: (flags) => ({
    code: "file-immutable",
    found: `a file with the attributes ${flags}, so it cannot be replaced`,
    fix: "Remove them with `chattr -i -a`, from this file and from its folder.",
  }),
  folder: (folder) => ({
    code: "folder-not-writable",
    found: `no permission to create a file in ${folder}`,
    fix: "The new file is written there and then renamed. Allow it, or set sudo: true for this host.",
  }),
  owner: (owner) => ({
    code: "file-owner-differs",
    found: `a file that belongs to ${owner}, and a login that may not change owners of files`,
    fix: "The new file must belong to the same user. Set sudo: true for this host.",
  }),
  space: (kilobytes) => ({
    code: "file-disk-full",
    found: `${kilobytes} KiB free on its disk`,
    fix: "Free some space: the new file is written next to the old one.",
  }),
};

/**
 * Prints each obstacle on a line. Opening a file without truncating it changes nothing, and gives the kernel's reason when it
 * cannot be written. `env test` asks the kernel; the built-in `test` of some shells assumes that root may do
 * everything.
 */
const LOOK = `
export LC_ALL=C
${IS_MOUNTED}
path=$(readlink -f -- "$1")
[ -f "$path" ] || exit 0
folder=$(dirname "$path")
locked() {
  flags=$(lsattr -d "$1" 2>/dev/null | cut -d ' ' -f 1 | tr -cd ia)
  [ -n "$flags" ] && echo "attributes $flags"
}
! locked "$path" || exit 0
refused=$(dd if=/dev/null of="$path" conv=notrunc,nocreat status=none 2>&1) || { echo "file \${refused##*: }"; exit 0; }
! is_mounted "$path" || exit 0
! locked "$folder" || exit 0
env test -w "$folder" || { echo "folder $folder"; exit 0; }
[ "$(id -u)" = 0 ] || [ "$(id -u)" = "$(stat -c %u -- "$path")" ] || echo "owner $(stat -c %U -- "$path")"
free=$(df -Pk -- "$folder" | awk 'NR == 2 { print $4 }')
[ "$free" -gt "$(( $(stat -c %s -- "$path") / 512 + 64 ))" ] || echo "space $free"
`;
