/**
 * Checks a release that is a file on the machine that runs Pulumi. This is done in the preview. The hosts check it too,
 * but only after it was sent to all of them.
 */
import { createHash } from "node:crypto";
import { readFileSync } from "node:fs";
import type { Problem } from "../../engine/errors";
import { localPath } from "../../transports/local-path";
import type { EnsembleArgs } from "../args";

export function checkReleaseFile({ distribution }: Pick<EnsembleArgs, "distribution">): Problem[] {
  if (distribution.path === undefined) return [];
  const path = localPath(distribution.path);
  const wanted = distribution.sha512.toLowerCase();
  const found = sumOf(path);
  if (found === wanted) return [];
  return [
    {
      code: "release-file-invalid",
      where: "distribution.path",
      found: found === undefined ? `no file ${path} that can be read` : `SHA-512 ${found} of ${path}`,
      expected: `SHA-512 ${wanted}`,
      fix: "Fetch the release again, or compare distribution.sha512 with the .sha512 file published beside it.",
    },
  ];
}

function sumOf(path: string): string | undefined {
  try {
    return createHash("sha512").update(readFileSync(path)).digest("hex");
  } catch {
    return undefined;
  }
}
