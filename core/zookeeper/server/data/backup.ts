/**
 * Backs up the `version-2` folders of a stopped server, and restores them. Both rename, so they are instant and need no
 * space. A folder that is replaced is deleted only if it has no transaction log: then no server has taken a write in it.
 */
import type { Host } from "../../../host/contract";
import { NO_LOG_PATTERN, BACKUP_PREFIX } from "../../protocol/files/file-name";
import type { Folders } from "./data-directory";
import { SAFE_PATHS } from "../../../host/safe-paths";
import { VERSION_DIR } from "../../config/data-directory";

export interface Backup extends Folders {
  /** The run that makes it. The folders are called `version-2.aside-RUN`. */
  readonly run: string;
}

/** Leaves empty folders. If the run has a backup already, that one stays. */
export async function backUp(host: Host, backup: Backup): Promise<void> {
  await host.script(BACK_UP, argsOf(backup));
}

/** Does nothing if there is no backup. */
export async function restore(host: Host, backup: Backup): Promise<void> {
  await host.script(RESTORE, argsOf(backup));
}

/** Whether there is a backup that was not restored. Then `version-2` does not hold the server's own data. */
export async function hasBackup(host: Host, backup: Backup): Promise<boolean> {
  const { stdout } = await host.script(HAS_BACKUP, argsOf(backup));
  return stdout.trim() === "backup";
}

/** @returns `empty` if the folders are as {@link backUp} leaves them, or else what was found */
export async function observeBackup(host: Host, backup: Backup): Promise<string> {
  return (await host.script(OBSERVE, argsOf(backup))).stdout.trim();
}

function argsOf({ dataDir, dataLogDir, run }: Backup): string[] {
  return [dataDir, dataLogDir, `${BACKUP_PREFIX}${run}`];
}

/** In all scripts: $1 dataDir $2 dataLogDir $3 the name of the backup. */
const HAS_BACKUP = '! { [ -d "$1/$3" ] || [ -d "$2/$3" ]; } || echo backup';

const OBSERVE = `
for dir in "$1" "$2"; do
  [ -d "$dir/$3" ] || { echo "no $dir/$3"; exit 0; }
  [ -d "$dir/version-2" ] || { echo "no $dir/version-2"; exit 0; }
  # shellcheck disable=SC2010,SC2143 # any name counts, and none is used
  [ -z "$(ls -A "$dir/version-2" | grep -vx '${NO_LOG_PATTERN}')" ] || { echo "files in $dir/version-2"; exit 0; }
done
echo empty`;

/**
 * `retire` takes version-2 away from the working directory. It is kept as `version-2.aside-RUN.N` if there are logs.
 * dataLogDir always comes last, so a run that is killed in between finds the same logs and the same number.
 */
const RETIRE = `
logs=$2 backup=$3
retire() {
  n=1
  while [ -e "$logs/$backup.$n" ]; do n=$((n + 1)); done
  # shellcheck disable=SC2010 # no name is used
  if [ -d version-2 ] && ! [ -e "$backup.$n" ] &&
    ls "$logs/version-2" 2>/dev/null | grep -vx '${NO_LOG_PATTERN}' | grep -q '^log\\.'; then
    mv -T version-2 "$backup.$n"
  fi
  rm -rf version-2
}`;

const BACK_UP = `
${SAFE_PATHS}
${VERSION_DIR}
owner=$(find_server_owner "$1" "$2")
set -e
${RETIRE}
for dir in "$1" "$2"; do
  enter_dir "$dir" create
  # A server that was never started has none yet.
  [ -d version-2 ] || create_version_dir "\${owner:-0:0}"
  if [ -e "$backup" ]; then retire; else mv -T version-2 "$backup"; fi
  create_version_dir "\${owner:-0:0}"
  sync .
done`;

const RESTORE = `
${SAFE_PATHS}
set -e
${RETIRE}
for dir in "$1" "$2"; do
  [ -d "$dir/$backup" ] || continue
  enter_dir "$dir"
  retire
  mv -T "$backup" version-2
  sync .
done`;
