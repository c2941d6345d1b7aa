/**
 * Opens the report and the plan page in a real browser: in both themes, at the width of a desktop and of a phone, and
 * on paper. The pages send no network requests, print nothing on the console, and are not wider than the screen. The
 * tests save screenshots in reports/screenshots.
 */
import { mkdirSync, mkdtempSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import type { Browser, Page } from "playwright-core";
import { buildReport } from "../../core/report/model";
import { renderPlanPage } from "../../core/report/page/plan-page";
import { renderReportPage } from "../../core/report/page/report-page";
import { context, migrated, refusal, repointed, review, undone } from "../unit/report/sample";
import { openBrowser } from "../lab/browser";

// A browser starts slowly on a busy machine.
jest.setTimeout(60_000);

const SHOTS = join(__dirname, "../../reports/screenshots");
const THEMES = ["light", "dark"] as const;
const WIDTHS = { desktop: { width: 1280, height: 900 }, phone: { width: 375, height: 740 } } as const;

const done = buildReport([migrated, repointed], [undone], {
  ...context,
  accepted: ["acceptForeignClients: clients that are not consumers are cut off"],
});
const PAGES: Readonly<Record<string, string>> = {
  "report-done": renderReportPage(done),
  "report-taken-back": renderReportPage(
    buildReport([undone], [], { ...context, error: "zk-new1: compact the files: no space left on device" }),
  ),
  plan: renderPlanPage(review),
  "plan-refused": renderPlanPage({ ...review, refused: [refusal], chapters: [], diffs: [] }),
};

let browser: Browser;
let directory: string;
beforeAll(async () => {
  directory = mkdtempSync(join(tmpdir(), "pages-"));
  mkdirSync(SHOTS, { recursive: true });
  browser = await openBrowser();
});
afterAll(async () => {
  await browser?.close();
  rmSync(directory, { recursive: true, force: true });
});

async function openPage(name: string, theme: "light" | "dark", size: { width: number; height: number }) {
  const path = join(directory, `${name}.html`);
  writeFileSync(path, PAGES[name]!);
  const page = await browser.newPage({ colorScheme: theme, viewport: size });
  const consoleErrors: string[] = [];
  const requests: string[] = [];
  page.on("console", (message) => consoleErrors.push(message.text()));
  page.on("pageerror", (error) => consoleErrors.push(error.message));
  page.on("request", (request) => requests.push(request.url()));
  const url = pathToFileURL(path).href;
  await page.goto(url);
  return {
    page,
    consoleErrors,
    requests: requests.filter((requested) => requested !== url && !requested.startsWith("data:")),
  };
}

/** Elements that reach beyond the screen, except those that scroll by themselves. */
const findOverflowingElements = (page: Page) =>
  page.evaluate(() => {
    const out = Array.from(document.querySelectorAll("body *")).filter(
      (element) =>
        !element.closest("pre") &&
        element.getBoundingClientRect().right > document.documentElement.clientWidth + 1,
    );
    return out.map((element) => `${element.tagName} ${element.textContent?.slice(0, 60)}`);
  });

/** The lowest contrast between a text and its background, by the WCAG's formula. */
const measureLowestContrast = (page: Page) =>
  page.evaluate(() => {
    const parse = (color: string) => (color.match(/[\d.]+/g) ?? []).map(Number);
    const getLuminance = (color: string) => {
      const [r = 0, g = 0, b = 0] = parse(color).map((part) => {
        const share = part / 255;
        return share <= 0.04045 ? share / 12.92 : ((share + 0.055) / 1.055) ** 2.4;
      });
      return 0.2126 * r + 0.7152 * g + 0.0722 * b;
    };
    const findBackground = (element: Element | null): string => {
      if (!element) return "rgb(255, 255, 255)";
      const color = getComputedStyle(element).backgroundColor;
      return (parse(color)[3] ?? 1) === 0 ? findBackground(element.parentElement) : color;
    };
    const ratios = Array.from(document.querySelectorAll("body *"))
      .filter(
        (element) =>
          !element.closest("svg") && Array.from(element.childNodes).some((node) => node.nodeType === 3),
      )
      .map((element) => {
        const [text, background] = [
          getLuminance(getComputedStyle(element).color),
          getLuminance(findBackground(element)),
        ];
        return (Math.max(text, background) + 0.05) / (Math.min(text, background) + 0.05);
      });
    return Math.min(...ratios);
  });

describe.each(Object.keys(PAGES))("%s", (name) => {
  test.each(
    THEMES.flatMap((theme) =>
      Object.keys(WIDTHS).map((width) => [theme, width as keyof typeof WIDTHS] as const),
    ),
  )("renders without errors, overflow or low contrast: %s, %s", async (theme, width) => {
    const { page, consoleErrors, requests } = await openPage(name, theme, WIDTHS[width]);
    await page.evaluate(() =>
      document.querySelectorAll("details").forEach((section) => (section.open = true)),
    );
    const shot = join(SHOTS, `${name}-${theme}-${width}.png`);
    await page.screenshot({ path: shot, fullPage: true });

    expect(consoleErrors).toEqual([]);
    expect(requests).toEqual([]);
    expect(await findOverflowingElements(page)).toEqual([]);
    expect(await measureLowestContrast(page)).toBeGreaterThan(4.5);
    expect(statSync(shot).size).toBeGreaterThan(10_000);
    await page.close();
  });
});

test("the report fits on one screen until a section is opened", async () => {
  const { page } = await openPage("report-done", "light", WIDTHS.desktop);
  await page.screenshot({ path: join(SHOTS, "report-folded.png") });
  expect(await page.innerText("body")).toMatch(/20134\s+znodes verified[^]*pulumi-zookeeper status/);
  expect(await page.evaluate(() => document.documentElement.scrollHeight)).toBeLessThanOrEqual(
    WIDTHS.desktop.height,
  );
});

test("the themes differ on screen, and both print on white", async () => {
  const getBackground = (page: Page) => page.evaluate(() => getComputedStyle(document.body).backgroundColor);
  const { page: light } = await openPage("report-done", "light", WIDTHS.desktop);
  const { page: dark } = await openPage("report-done", "dark", WIDTHS.desktop);
  expect(await getBackground(light)).not.toBe(await getBackground(dark));
  await dark.emulateMedia({ media: "print", colorScheme: "dark" });
  expect(await getBackground(dark)).toBe("rgb(255, 255, 255)");
  const paper = await dark.pdf({ format: "A4", printBackground: true, path: join(SHOTS, "report-done.pdf") });
  expect(paper.subarray(0, 4).toString()).toBe("%PDF");
});

test("the content security policy blocks an injected image and reports it on the console", async () => {
  const { page, consoleErrors } = await openPage("report-done", "light", WIDTHS.desktop);
  const problem = page.waitForEvent("console", (message) =>
    message.text().includes("Content Security Policy"),
  );
  await page.evaluate(() =>
    document.body.append(Object.assign(new Image(), { src: "http://127.0.0.1:9/x.png" })),
  );
  await problem;
  expect(consoleErrors.join()).toContain("Content Security Policy");
});
