/**
 * Unpacks a release under a name that starts with a dot, and renames it when it is complete. So an interrupted run
 * leaves nothing that looks installed.
 */
import { z } from "zod";
import type { Step } from "../../../engine/step";
import { homeOf, type EnsembleArgs } from "../../config/args";
import { defineInstallStep } from "./define";
import { archiveOf, isUnpacked } from "./release";
import { SAFE_PATHS } from "../../../host/safe-paths";

export function unpackStep(installed: EnsembleArgs, name: string): Step {
  return unpack.step({ installed }, { id: `unpack ${name}`, host: name, params: {} });
}

export const unpack = defineInstallStep({
  kind: "zk.unpack",
  role: "prepare",
  params: z.object({}),
  describe: ({ installed }) => ({ action: `unpack into ${homeOf(installed)}, run as ${installed.runAs}` }),
  async observe({ host, installed }) {
    const home = homeOf(installed);
    const done = await isUnpacked(host, home);
    return { done, found: done ? `${home} is there` : `no ${home}` };
  },
  async apply({ host, installed, run }) {
    const given = [archiveOf(installed), homeOf(installed), installed.version, installed.runAs, run];
    await host.script(UNPACK, given, { timeoutMs: 120_000 });
  },
});

/** $1 archive $2 home $3 version $4 user, who is created if missing $5 run. */
const UNPACK = `
${SAFE_PATHS}
set -e
archive=$1 home=$2 version=$3 user=$4 scratch=.unpack-$5
id -u "$user" >/dev/null 2>&1 || useradd --system --home-dir "$(dirname "$home")" --shell /usr/sbin/nologin "$user"
enter_dir "$(dirname "$home")"
rm -rf "$scratch"
enter_scratch "$scratch"
trap 'cd -P .. && rm -rf "$scratch"' EXIT
mkdir release
tar -xzf "$archive" -C release --strip-components=1
if ! [ -e "release/lib/zookeeper-$version.jar" ]; then
  echo "the archive holds no lib/zookeeper-$version.jar: it is not a binary release of ZooKeeper $version" >&2
  exit 1
fi
chown -hR "$user:" release
sync -f release
remove_path "$home"
mv -T release "../\${home##*/}"
remove_path "$archive"`;
