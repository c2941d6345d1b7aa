/** Writes the configuration files of a server that does not run, and creates the folders that they name. */
import { posix } from "node:path";
import { z } from "zod";
import type { Step } from "../../engine/step";
import { configFiles, UNIT_PATH, type ConfigFile } from "../config-files";
import type { EnsembleArgs } from "../args";
import { nameParam } from "../define-step";
import { defineInstallStep } from "./define";
import type { ServerState } from "./observe";

const params = z.object({
  /** Those that are missing or different on the host, without their folders. */
  files: z.array(nameParam),
  javaMajor: z.int(),
});

export function configureStep(
  installed: EnsembleArgs,
  { name, javaMajor }: ServerState,
  differing: readonly ConfigFile[],
): Step {
  const files = differing.map(({ path }) => posix.basename(path));
  return configure.step({ installed }, { id: `configure ${name}`, host: name, params: { files, javaMajor } });
}

export const configure = defineInstallStep({
  kind: "zk.configure",
  role: "prepare",
  params,
  describe: ({ params: { files } }) => ({ action: `write ${files.join(", ")}` }),
  async observe({ host, installed, params: which }) {
    for (const { path, content } of filesOf(installed, host.name, which)) {
      const found = await host.readFile(path);
      if (found?.toString("utf8") !== content) return { done: false, found: `${path} is different` };
    }
    return { done: true, found: "the files are as they should be" };
  },
  async apply({ host, installed, params: which }) {
    const { runAs, dataDir, dataLogDir, logDir } = installed;
    const files = filesOf(installed, host.name, which);
    await host.script(FOLDERS, [runAs, dataDir, dataLogDir, logDir]);
    await Promise.all(
      files.map(({ path, content, mode, owner }) => host.writeFile(path, content, { mode, owner })),
    );
    if (files.some(({ path }) => path === UNIT_PATH)) {
      await host.script("systemctl daemon-reload && systemctl enable zookeeper");
    }
  },
});

function filesOf(installed: EnsembleArgs, name: string, { files, javaMajor }: z.output<typeof params>) {
  return configFiles(installed, name, javaMajor).filter(({ path }) => files.includes(posix.basename(path)));
}

/** $1 user; then the folders that belong to it. */
const FOLDERS = `
set -e
user=$1; shift
for dir in "$@"; do
  mkdir -p "$dir"
  chown "$user:" "$dir"
  chmod 0750 "$dir"
done`;
