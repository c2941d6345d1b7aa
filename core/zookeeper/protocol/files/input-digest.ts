/**
 * Computes the digests that a tree had before it was rewritten (`snapshot-rewriter.ts`), without hashing every znode twice.
 *
 * A digest is a sum over all znodes. So the input's digest is the output's, with every change taken back:
 *
 *     input = written + omitted + (replaced znodes) − (their replacements)
 */
import { TreeSummarizer, type TreeSummary } from "./tree-summary";
import type { ZnodeView } from "./znode";

export type TreeDigests = Pick<TreeSummary, "digest" | "asciiDigest">;

export class InputDigest {
  private readonly replaced = new TreeSummarizer();
  private readonly replacements = new TreeSummarizer();

  recordReplacement(original: ZnodeView, replacement: ZnodeView): void {
    this.replaced.onNode(original);
    this.replacements.onNode(replacement);
  }

  /** @param omitted the digests of the znodes that were left out */
  compute(written: TreeDigests, omitted: TreeDigests): TreeDigests {
    const replaced = this.replaced.result();
    const replacements = this.replacements.result();
    const sumUp = (key: keyof TreeDigests) => {
      const sum =
        BigInt(written[key]) + BigInt(omitted[key]) + BigInt(replaced[key]) - BigInt(replacements[key]);
      return BigInt.asIntN(64, sum).toString();
    };
    return { digest: sumUp("digest"), asciiDigest: sumUp("asciiDigest") };
  }
}
