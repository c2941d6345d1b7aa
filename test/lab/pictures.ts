/**
 * `npm run pictures`: makes the pictures in docs/pictures from a real move on the lab. They show the terminal after
 * `pulumi preview` and after `pulumi up`, and the report.
 */
import { existsSync, mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import type { Browser } from "playwright-core";
import { openBrowser } from "./browser";
import { bootLab } from "./lab";
import { checkout } from "./layout";
import { PulumiStack } from "./pulumi";
import { stackConfig } from "./stack-config";
import { TerminalRun } from "./terminal";

const PICTURES = join(checkout(), "docs/pictures");
const SIZE = { columns: 100, rows: 48 };
const TERMINAL = `
  pre { display: inline-block; padding: 1rem; background: #14171a; }
  pre * { background: none !important; font: 14px/1.4 "DejaVu Sans Mono", monospace !important; }
`;

async function main(): Promise<void> {
  const folder = mkdtempSync(join(tmpdir(), "pictures-"));
  const lab = await bootLab({ znodes: 10_000, say: console.log });
  const browser = await openBrowser();
  try {
    mkdirSync(PICTURES, { recursive: true });
    const config = { ...stackConfig(lab.inventory), reports: "/tmp/reports" };
    const stack = await PulumiStack.create(folder, config);
    for (const args of [["preview"], ["up", "--yes", "--skip-preview"]])
      await ofTerminal(browser, stack, args);
    const { report } = await stack.outputs();
    if (typeof report !== "string" || !existsSync(report))
      throw new Error(`the stack names no report: ${String(report)}`);
    await ofReport(browser, report);
  } finally {
    await browser.close();
    await lab.down();
    rmSync(folder, { recursive: true, force: true });
  }
}

async function ofTerminal(browser: Browser, stack: PulumiStack, args: readonly string[]): Promise<void> {
  const run = new TerminalRun(stack, args, SIZE);
  const code = await run.done;
  if (code !== 0) throw new Error(`pulumi ${args.join(" ")} ended with ${code}:\n${run.everything}`);
  const page = await browser.newPage({ deviceScaleFactor: 2 });
  await page.setContent(run.asHtml);
  await page.addStyleTag({ content: TERMINAL });
  await page.evaluate(() => {
    const rows = Array.from(document.querySelectorAll("pre div div"));
    for (const row of rows.reverse()) {
      if (row.textContent?.trim()) return;
      row.remove();
    }
  });
  await page.locator("pre").screenshot({ path: join(PICTURES, `${args[0]}.png`) });
  await page.close();
}

async function ofReport(browser: Browser, path: string): Promise<void> {
  const page = await browser.newPage({ viewport: { width: 1100, height: 900 }, deviceScaleFactor: 1.5 });
  await page.goto(pathToFileURL(path).href);
  await page.screenshot({ path: join(PICTURES, "report.png") });
  await page.close();
}

void main();
