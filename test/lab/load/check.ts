/**
 * `tsx test/lab/load/check.ts --ledger FILE [--connect HOST:PORT,…]`: checks that every acknowledged write is there, and
 * prints the longest pauses. Exits with 1 if something is missing.
 */
import { Command } from "commander";
import { readInventory } from "../inventory";
import { getInventoryFile } from "../layout";
import { LedgerReader, findLongestPauses } from "./ledger";
import { verifyLedger } from "./verify";

const MAX_PRINTED_LINES = 50;

interface Options {
  readonly ledger: string;
  readonly inventory: string;
  readonly connect?: string;
}

async function main(options: Options): Promise<void> {
  const inventory = readInventory(options.inventory);
  const replicas = Object.values(inventory.hosts).filter((host) => host.role === "clickhouse");
  const entries = new LedgerReader(options.ledger).entries();
  const verdict = await verifyLedger(entries, options.connect ?? inventory.old, replicas);
  for (const pause of findLongestPauses(entries)) {
    console.log(`${pause.who.padEnd(8)} longest pause ${(pause.ms / 1000).toFixed(1)} s`);
  }
  for (const line of verdict.missing.slice(0, MAX_PRINTED_LINES)) console.error(line);
  if (verdict.missing.length > MAX_PRINTED_LINES)
    console.error(`… and ${verdict.missing.length - MAX_PRINTED_LINES} more`);
  const found =
    verdict.missing.length === 0 ? "all of it is there" : `${verdict.missing.length} missing or different`;
  console.log(`acknowledged: ${verdict.rows} rows, ${verdict.znodes} znodes; ${found}`);
  if (verdict.missing.length > 0) process.exitCode = 1;
}

new Command("check")
  .requiredOption("--ledger <file>", "what test/lab/load/main.ts wrote")
  .option("--inventory <file>", "the lab's inventory", getInventoryFile())
  .option("--connect <servers>", "ensemble that must hold the znodes (default: the old one)")
  .action(main)
  .parseAsync()
  .catch((error: Error) => {
    console.error(`check: ${error.message}`);
    process.exitCode = 1;
  });
