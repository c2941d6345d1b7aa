#!/usr/bin/env node
/**
 * `npx pulumi-zookeeper plan`: prints what the last preview would do, with every step and every diff.
 * `npx pulumi-zookeeper load`: loads znodes that a move has backed up as a dump.
 * `npx pulumi-zookeeper standby`: keeps the rollback prepared.
 */
import { readdirSync, readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import { Command } from "commander";
import { MigrationError } from "../core/engine/errors";
import type { PlanReview } from "../core/report/page/plan-page";
import { planText } from "../core/report/plan-text";
import { reportsFolder } from "../core/migration/reports/report-files";

const program = new Command("pulumi-zookeeper");
program
  .command("plan")
  .description("print the plan of the last preview: every step, and every diff")
  .option("--reports <folder>", "the folder of plan pages, as in the stack's configuration", "reports")
  .action(({ reports }: { reports: string }) => {
    const folder = reportsFolder(reports);
    const newest = newestPlan(folder);
    if (newest === undefined) {
      return program.error(
        `${folder}: found no plan, expected one of a preview. Run pulumi preview first, or name the folder by --reports.`,
      );
    }
    console.log(planText(JSON.parse(readFileSync(newest, "utf8")) as PlanReview));
  });
program
  .command("load")
  .description("load znodes from a dump; they must not exist on the server yet")
  .argument("<dump>", "the file, as *.dump.gz")
  .requiredOption("--server <address:port>", "a server of the ensemble that gets them")
  .action(async (dump: string, { server }: { server: string }) => {
    const { loadDump } = await import("./load-dump");
    console.log(await loadDump(dump, server));
  });
program
  .command("standby")
  .description("after a move: let the old ensemble follow the new one, so that rolling back takes seconds")
  .option("--stack <name>", "the stack of the migration; otherwise the selected one")
  .action(async (options: { stack?: string }) => {
    const { standByForStack } = await import("./standby");
    await standByForStack(options);
  });
program.parseAsync().catch((error: unknown) => {
  if (error instanceof MigrationError) program.error(error.message);
  throw error;
});

function newestPlan(folder: string): string | undefined {
  const names = readdirSync(folder, { withFileTypes: true })
    .filter((entry) => entry.isFile() && /^plan-.*\.json$/.test(entry.name))
    .map(({ name }) => join(folder, name));
  return names.sort((a, b) => statSync(a).mtimeMs - statSync(b).mtimeMs).at(-1);
}
