/**
 * Writes a consumer's configuration file with its present content, in the same way as the later edit. So we find a file
 * that cannot be replaced before any writer is fenced.
 */
import type { Step } from "../../engine/step";
import { readEdited, rewrite } from "../../journal/originals";
import { defineStep, runsOnce } from "../../zookeeper/define-step";

interface Args {
  readonly path: string;
}

export function rewriteStep(host: string, path: string): Step {
  return rewriteFile.step({
    id: `try ${host}:${path}`,
    host,
    args: { path },
    says: `write ${path} as it is: whether it can be replaced`,
  });
}

export const rewriteFile = defineStep<Args>({
  kind: "file.rewrite",
  observe: runsOnce("it was written", "not tried yet"),
  async apply({ host, world, args: { path } }) {
    const file = { host, migration: world.migration, path };
    await rewrite(file, await readEdited(file, "the consumer's configuration"));
  },
});
