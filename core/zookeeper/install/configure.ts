/** Writes the configuration files of a server that does not run, and creates the folders that they name. */
import type { Step } from "../../engine/step";
import { defineStep } from "../define-step";
import { UNIT_PATH, type ConfigFile } from "../config-files";
import type { EnsembleArgs } from "../args";

interface Args {
  readonly files: readonly ConfigFile[];
  /** The user that the folders belong to. */
  readonly runAs: string;
  readonly folders: readonly string[];
}

/** @param files those that are missing or different on the host */
export function configureStep(desired: EnsembleArgs, name: string, files: readonly ConfigFile[]): Step {
  const { runAs, dataDir, dataLogDir, logDir } = desired;
  return configure.step({
    id: `configure ${name}`,
    host: name,
    args: { files, runAs, folders: [dataDir, dataLogDir, logDir] },
    says: `write ${files.map((file) => file.path.split("/").pop()).join(", ")}`,
  });
}

export const configure = defineStep<Args>({
  kind: "zk.configure",
  async observe({ host, args }) {
    for (const { path, content } of args.files) {
      const found = await host.readFile(path);
      if (found?.toString("utf8") !== content) return { done: false, found: `${path} is different` };
    }
    return { done: true, found: "the files are as they should be" };
  },
  async apply({ host, args: { files, runAs, folders } }) {
    await host.script(FOLDERS, [runAs, ...folders]);
    await Promise.all(
      files.map(({ path, content, mode, owner }) => host.writeFile(path, content, { mode, owner })),
    );
    if (files.some(({ path }) => path === UNIT_PATH)) {
      await host.script("systemctl daemon-reload && systemctl enable zookeeper");
    }
  },
});

/** $1 user; then the folders that belong to it. */
const FOLDERS = `
set -e
user=$1; shift
for dir in "$@"; do
  mkdir -p "$dir"
  chown "$user:" "$dir"
  chmod 0750 "$dir"
done`;
