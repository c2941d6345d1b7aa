/**
 * Unpacks a release under a name that starts with a dot, and renames it when it is complete. So an interrupted run
 * leaves nothing that looks installed.
 */
import type { Step } from "../../engine/step";
import { defineStep } from "../define-step";
import { homeOf, type EnsembleArgs } from "../args";
import { archiveOf, isUnpacked } from "./release";

interface Args {
  readonly archive: string;
  /** Folder that holds bin/, conf/ and lib/. */
  readonly home: string;
  readonly version: string;
  /** The user that the server runs as. Created if it does not exist. */
  readonly runAs: string;
}

export function unpackStep(desired: EnsembleArgs, name: string): Step {
  const { version, runAs } = desired;
  const home = homeOf(desired);
  return unpack.step({
    id: `unpack ${name}`,
    host: name,
    args: { archive: archiveOf(desired), home, version, runAs },
    says: `unpack into ${home}, run as ${runAs}`,
  });
}

export const unpack = defineStep<Args>({
  kind: "zk.unpack",
  async observe({ host, args: { home } }) {
    const done = await isUnpacked(host, home);
    return { done, found: done ? `${home} is there` : `no ${home}` };
  },
  async apply({ host, args: { archive, home, version, runAs }, run }) {
    await host.script(UNPACK, [archive, home, version, runAs, run], { timeoutMs: 120_000 });
  },
});

/** $1 archive $2 home $3 version $4 user $5 run. */
const UNPACK = `
set -e
archive=$1 home=$2 version=$3 user=$4 fresh="$(dirname "$2")/.unpack-$5"
id -u "$user" >/dev/null 2>&1 || useradd --system --home-dir "$(dirname "$home")" --shell /usr/sbin/nologin "$user"
rm -rf "$fresh" && mkdir -p "$fresh"
tar -xzf "$archive" -C "$fresh" --strip-components=1
if ! [ -e "$fresh/lib/zookeeper-$version.jar" ]; then
  echo "the archive holds no lib/zookeeper-$version.jar: it is not a binary release of ZooKeeper $version" >&2
  rm -rf "$fresh"; exit 1
fi
chown -R "$user:" "$fresh"
sync -f "$fresh"
rm -rf "$home"
mv "$fresh" "$home"
rm -f "$archive"`;
