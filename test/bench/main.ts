/** `npm run bench -- NAME`: measurements against real servers. Each is a command in its own file. */
import { Command } from "commander";
import { MigrationError } from "../../core/engine/errors";
import { followCommand } from "./follow";
import { liveCommand } from "./live";
import { pegasusCommand } from "./pegasus";
import { switchoverCommand } from "./switchover";
import { treeCommand } from "./tree";
import { versionsCommand } from "./versions";

const program = new Command("bench")
  .description(
    "Measures against real servers that it starts itself; prints the numbers and how they were made.",
  )
  .showHelpAfterError()
  .addCommand(switchoverCommand())
  .addCommand(liveCommand())
  .addCommand(followCommand())
  .addCommand(treeCommand())
  .addCommand(pegasusCommand())
  .addCommand(versionsCommand());

program.parseAsync().catch((error: unknown) => {
  console.error(error instanceof MigrationError ? `bench: ${error.message}` : error);
  process.exitCode = 1;
});
