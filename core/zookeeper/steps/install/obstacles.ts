/** What a host's own settings may put in the way of a server that is not installed yet. */
import type { Problem } from "../../../engine/errors";
import { firstAndRest, type Found } from "../../../host/look";

/** For scripts that have `$user`, and the folders as arguments, `installDir` first. Folders need not exist yet. */
export const OBSTACLES = `
may_enter() {
  if id -u "$user" >/dev/null 2>&1; then runuser -u "$user" -- test -x "$1"; else [ -n "$(find -H "$1" -maxdepth 0 -perm -001)" ]; fi
}
for dir in "$@"; do
  at=$dir
  while [ ! -d "$at" ]; do at=$(dirname "$at"); done
  options=,$(awk -v point="$(stat -L -c %m "$at")" '$2 == point { last = $4 } END { print last }' /proc/mounts),
  case $options in *,ro,*) echo "obstacle=readOnly $dir" ;; *,noexec,*) [ "$dir" != "$1" ] || echo "obstacle=noexec $dir" ;; esac
  df -Pi "$at" | awk -v dir="$dir" 'NR == 2 && $2 + 0 > 0 && $4 < 1000 { print "obstacle=inodes " dir }'
  # The other folders are given to the user.
  [ "$dir" = "$1" ] || [ "$at" != "$dir" ] || at=$(dirname "$at")
  while [ "$at" != / ]; do may_enter "$at" || echo "obstacle=closed $at"; at=$(dirname "$at"); done
done
grep -q '^Max file size  *unlimited' /proc/self/limits || echo obstacle=fileSize
{ echo "_JAVA_OPTIONS=$_JAVA_OPTIONS"; systemctl show-environment; } 2>/dev/null | grep -q '^_JAVA_OPTIONS=.*-Xmx' && echo obstacle=heap`;

const WORDS: Readonly<Record<string, (path: string) => readonly [found: string, fix: string]>> = {
  readOnly: (path) => [`${path} on a file system that is read-only`, "Choose another folder."],
  noexec: (path) => [`${path} on a file system that is mounted noexec`, "Choose another installDir."],
  inodes: (path) => [`fewer than 1000 free inodes for ${path}`, "Free some, or choose another folder."],
  closed: (path) => [
    `${path}, which the servers' user may not enter`,
    `Run chmod o+x ${path}, or choose other folders.`,
  ],
  fileSize: () => [
    "a limit on the size of files (ulimit -f)",
    "Lift it for this login: logs and snapshots are large.",
  ],
  heap: () => [
    "-Xmx in the variable _JAVA_OPTIONS, which overrides jvm.maxHeap",
    "Take it out of the login's environment, and of systemd's.",
  ],
};

export function readObstacles(where: string, found: Found): Problem[] {
  return [...new Set(found("obstacle"))].map(firstAndRest).map(([kind, path]) => {
    const [what = kind, fix = ""] = WORDS[kind]?.(path) ?? [];
    return {
      code: "host-unfit",
      where,
      found: what,
      expected: "a host on which a server can run and write",
      fix,
    };
  });
}
