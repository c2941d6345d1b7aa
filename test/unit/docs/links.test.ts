/** Tests that links between documents, their anchors, and the documentation paths in the source code all exist. */
import { execFileSync } from "node:child_process";
import { existsSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";

const ROOT = join(__dirname, "../../..");

const files = execFileSync("git", ["ls-files", "-z", "--cached", "--others", "--exclude-standard"], {
  cwd: ROOT,
  encoding: "utf8",
})
  .split("\0")
  .filter((file) => file !== "" && existsSync(join(ROOT, file)));
const pages = files.filter((file) => file.endsWith(".md"));

test("every relative link leads to a file, and to a heading if it has an anchor", () => {
  const links = pages.flatMap((page) => listLinks(page).map((link) => ({ page, ...link })));
  expect(links.length).toBeGreaterThan(300);
  expect(links.filter(({ file, anchor }) => !hasTarget(file, anchor))).toEqual([]);
});

test("every documentation path in messages, comments and examples exists, with its anchor", () => {
  const mentions = files
    .filter((file) => /\.(ts|mjs|sh|py|go|json|ya?ml|md)$/.test(file))
    .flatMap((file) =>
      [...readFile(file).matchAll(/(?<![\w/])(docs\/[\w/.-]+\.(?:md|yaml|json))\b(?:#([\w-]+))?/g)].map(
        ([, path = "", anchor]) => ({ file, path, anchor }),
      ),
    );
  expect(mentions.length).toBeGreaterThan(50);
  expect(mentions.filter(({ path, anchor }) => !hasTarget(path, anchor))).toEqual([]);
});

test("the index links to every page", () => {
  const index = "docs/README.md";
  const linked = new Set([index, ...listLinks(index).map(({ file }) => file)]);
  expect(pages.filter((page) => page.startsWith("docs/") && !linked.has(page))).toEqual([]);
});

function readFile(file: string): string {
  return readFileSync(join(ROOT, file), "utf8");
}

function readProse(page: string): string {
  return readFile(page).replace(/^ *```[^]*?^ *```/gm, "");
}

/** Lists the relative targets of inline links and images, link definitions, and HTML attributes. */
function listLinks(page: string): { file: string; anchor?: string }[] {
  const targets = readProse(page).match(
    /(?<=\]\()[^)\s]+|(?<=^\[[^\]\n]+\]: +)\S+|(?<=\b(?:href|src)=")[^"]+/gm,
  );
  return (targets ?? [])
    .filter((target) => !/^(https?|mailto):/.test(target))
    .map((target) => {
      const [path, anchor] = decodeURI(target).split("#");
      return { file: path ? join(dirname(page), path) : page, anchor };
    });
}

function hasTarget(file: string, anchor?: string): boolean {
  if (!existsSync(join(ROOT, file))) return false;
  if (anchor === undefined) return true;
  return [...readProse(file).matchAll(/^#+ (.+)$/gm)].some(
    ([, heading = ""]) => toAnchor(heading) === anchor,
  );
}

/** The anchor that GitHub gives a heading. */
function toAnchor(heading: string): string {
  return heading
    .toLowerCase()
    .replace(/[^\p{L}\p{N}_\- ]/gu, "")
    .replaceAll(" ", "-");
}
