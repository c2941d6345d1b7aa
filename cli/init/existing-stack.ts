/**
 * Keeps `init` away from a stack that is in use. A backend identifies a stack by its name and its project's, and every
 * project that `init` creates has the same name. Two folders with one stack name would therefore share one state.
 */
import { z } from "zod";
import { shell } from "../../core/engine/commands";
import { defineProblem, Refusal } from "../../core/engine/errors";
import { exportStackIfExists } from "../query-pulumi";
import type { StackFile } from "./stack-file";

/**
 * @returns a warning if the backend has an empty stack of this name, but this folder has no file for it. That stack may
 * be left over from an earlier try, or may belong to another folder.
 * @throws MigrationError if the stack has resources or settings, or if its state cannot be read
 */
export async function requireUnusedStack(stack: string, file: StackFile): Promise<string[]> {
  const state = await exportStackIfExists(stack);
  const isInBackend = state !== undefined;
  const resources = isInBackend ? listResources(state) : [];
  if (resources.length > 0) throw new Refusal([stackInUseProblem(stack, listHosts(resources))]);
  if (file.isConfigured) throw new Refusal([stackConfiguredProblem(file.path, stack, isInBackend)]);
  if (!isInBackend) return [];
  // `pulumi stack init` writes its encryption settings into the file, so those show that it was run in this folder.
  const wasCreatedHere = Object.keys(file.kept).length > 0;
  if (wasCreatedHere) return [];
  return [
    `WARNING: the backend had an empty stack ${stack} already. If another folder uses it, delete ${file.path} and run init with another --stack.`,
  ];
}

/** The state is read without its secrets, so any part of a resource's inputs may be encrypted. */
const hostsSchema = z
  .record(
    z.string(),
    z.looseObject({ connection: z.object({ host: z.string() }).optional().catch(undefined) }),
  )
  .catch({});
const resourceSchema = z.object({
  inputs: z
    .object({ hosts: hostsSchema, source: z.object({ hosts: hostsSchema }).optional().catch(undefined) })
    .optional(),
});
const stateSchema = z.object({
  deployment: z
    .object({
      resources: z.array(resourceSchema).nullish(),
      pending_operations: z.array(z.object({ resource: resourceSchema })).nullish(),
    })
    .nullish(),
});

type Resource = z.output<typeof resourceSchema>;

function listResources(state: string): Resource[] {
  const { resources, pending_operations: pending } = stateSchema.parse(JSON.parse(state)).deployment ?? {};
  return [...(resources ?? []), ...(pending ?? []).map(({ resource }) => resource)];
}

function listHosts(resources: readonly Resource[]): string[] {
  const hosts = resources.flatMap(({ inputs }) =>
    Object.entries({ ...inputs?.source?.hosts, ...inputs?.hosts }),
  );
  return [
    ...new Set(hosts.map(([name, { connection }]) => (connection ? `${name} (${connection.host})` : name))),
  ];
}

const stackInUseProblem = defineProblem("init-stack-in-use", (stack: string, hosts: readonly string[]) => ({
  where: `--stack ${stack}`,
  message:
    `this stack has resources already${hosts.length > 0 ? `, on ${hosts.join(", ")}` : ""}. ` +
    "All folders that use this backend and this stack name control the same migration.",
  fix:
    "For another migration, run init with another --stack. To give up the existing one, run pulumi destroy in its own " +
    "folder, which ROLLS IT BACK unless it is finalized, and then pulumi stack rm.",
}));

const stackConfiguredProblem = defineProblem(
  "init-stack-configured",
  (where: string, stack: string, exists: boolean) => ({
    where,
    message: "this stack has settings already, and init overwrites nothing.",
    fix:
      `To discard them, for example after a mistyped host, run \`${exists ? shell`pulumi stack rm --yes ${stack}` : shell`rm ${where}`}\`, and init again. ` +
      `To keep them, run \`${shell`pulumi stack select --create ${stack}`}\`, and go on with the preview.`,
  }),
);
