/**
 * A Chinese page has the sections of its English page, in the same order, and each section names the same commands,
 * configuration keys, messages and links. This keeps the translation from going out of date. The remaining prose is not
 * compared.
 */
import { readFileSync } from "node:fs";
import { join } from "node:path";

const editions = [
  ["README.md", "docs/zh/README.md"],
  ["docs/runbook.md", "docs/zh/runbook.md"],
] as const;

describe.each(editions)("%s and %s", (english, chinese) => {
  test("have the same sections", () => {
    expect(sectionsOf(chinese).map(outline)).toEqual(sectionsOf(english).map(outline));
  });

  test("name the same commands, keys and links", () => {
    expect([...missing(english, chinese), ...missing(chinese, english)]).toEqual([]);
  });
});

interface Section {
  readonly heading: string;
  readonly named: Set<string>;
}

/** What the other edition names and this page does not, section by section. */
function missing(page: string, other: string): string[] {
  const sections = sectionsOf(page);
  return sectionsOf(other).flatMap(({ named }, index) => {
    const section = sections[index];
    return [...named]
      .map(inOtherLanguage)
      .filter((name) => !section?.named.has(name))
      .map((name) => `${page}, "${section?.heading}" lacks: ${name}`);
  });
}

/** A page that has two editions is linked in the reader's language, and each edition links to the other. */
function inOtherLanguage(name: string): string {
  const [page = "", ...section] = name.split("#");
  const pair = editions.find((pages) => pages.some((one) => page === linkTo(one)));
  const other = pair?.find((one) => page !== linkTo(one));
  return other ? [linkTo(other), ...section].join("#") : name;
}

/** The level of the heading, and the names in it: an alert's section is found by its name. */
function outline({ heading }: Section): string {
  return (heading.match(/^#+|\b[A-Z][a-z]+[A-Z]\w*/g) ?? []).join(" ");
}

const PARTS = /^```.*\n(?<block>[^]*?)^```|^(?<heading>#+ .+)|`(?<code>[^`]+)`|\]\((?<link>[^)]+)\)/gm;

function sectionsOf(page: string): Section[] {
  const sections: Section[] = [];
  for (const { groups = {} } of readFileSync(join(__dirname, "../../..", page), "utf8").matchAll(PARTS)) {
    const { block, heading, code, link } = groups;
    if (heading) sections.push({ heading, named: new Set() });
    const named = sections.at(-1)?.named;
    if (block) for (const line of block.trimEnd().split("\n")) named?.add(withoutComment(line));
    if (code) named?.add(code.replace(/\s+/g, " "));
    if (link) named?.add(linkTo(link, page));
  }
  return sections;
}

function withoutComment(command: string): string {
  return command.replace(/\s+#.*$/, "");
}

/** The target of a link, relative to the top of the repository. */
function linkTo(target: string, page = ""): string {
  return `link to ${new URL(target, `file:///${page}`).href.replace("file:///", "")}`;
}
