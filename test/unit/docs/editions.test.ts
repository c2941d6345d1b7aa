/**
 * A Chinese page has the sections of its English page, in the same order, and each section names the same commands,
 * configuration keys, messages and links. This keeps the translation from going out of date. The remaining prose is not
 * compared.
 */
import { readFileSync } from "node:fs";
import { join } from "node:path";

const editions = [
  ["README.md", "docs/zh/README.md"],
  ["docs/guides/runbook.md", "docs/zh/runbook.md"],
  ["docs/guides/alerts.md", "docs/zh/alerts.md"],
] as const;

describe.each(editions)("%s and %s", (english, chinese) => {
  test("have the same sections", () => {
    expect(parseSections(chinese).map(toHeadingOutline)).toEqual(
      parseSections(english).map(toHeadingOutline),
    );
  });

  test("name the same commands, keys and links", () => {
    expect([
      ...listTermsMissingFromPage(english, chinese),
      ...listTermsMissingFromPage(chinese, english),
    ]).toEqual([]);
  });
});

interface Section {
  readonly heading: string;
  readonly named: Set<string>;
}

/** Lists, by section, the commands, keys and links that occur in the other language's edition but not in `page`. */
function listTermsMissingFromPage(page: string, other: string): string[] {
  const sections = parseSections(page);
  return parseSections(other).flatMap(({ named }, index) => {
    const section = sections[index];
    return [...named]
      .map(toOtherEditionLink)
      .filter((name) => !section?.named.has(name))
      .map((name) => `${page}, "${section?.heading}" lacks: ${name}`);
  });
}

/** Maps a link to the same page in the other language, if that page is translated. Other terms are returned unchanged. */
function toOtherEditionLink(name: string): string {
  const [page = "", ...section] = name.split("#");
  const pair = editions.find((pages) => pages.some((edition) => page === normalizeLink(edition)));
  const other = pair?.find((edition) => page !== normalizeLink(edition));
  return other ? [normalizeLink(other), ...section].join("#") : name;
}

/** Reduces a heading to what both languages must share: its level and CamelCase names, such as those of alerts. */
function toHeadingOutline({ heading }: Section): string {
  return (heading.match(/^#+|\b[A-Z][a-z]+[A-Z]\w*/g) ?? []).join(" ");
}

const MARKDOWN_PARTS_PATTERN =
  /^```.*\n(?<block>[^]*?)^```|^(?<heading>#+ .+)|`(?<code>[^`]+)`|\]\((?<link>[^)]+)\)/gm;

function parseSections(page: string): Section[] {
  const sections: Section[] = [];
  for (const { groups = {} } of readFileSync(join(__dirname, "../../..", page), "utf8").matchAll(
    MARKDOWN_PARTS_PATTERN,
  )) {
    const { block, heading, code, link } = groups;
    if (heading) sections.push({ heading, named: new Set() });
    const named = sections.at(-1)?.named;
    if (block) for (const line of block.trimEnd().split("\n")) named?.add(stripShellComment(line));
    if (code) named?.add(code.replace(/\s+/g, " "));
    // A link to a translated heading has another anchor in each edition. links.test.ts checks that it exists.
    if (link && !isLinkToTranslatedHeading(link)) named?.add(normalizeLink(link, page));
  }
  return sections;
}

/** Whether the link leads to a heading of the same page, other than an alert's, whose name is never translated. */
function isLinkToTranslatedHeading(link: string): boolean {
  return link.startsWith("#") && !/^#(zookeeper|host)[a-z]+$/.test(link);
}

function stripShellComment(command: string): string {
  return command.replace(/\s+#.*$/, "");
}

/** The target of a link, relative to the top of the repository. */
function normalizeLink(target: string, page = ""): string {
  return `link to ${new URL(target, `file:///${page}`).href.replace("file:///", "")}`;
}
