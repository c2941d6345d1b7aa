/** `npm run bench -- NAME`: measurements against real servers. Each is a command in its own file. */
import { Command } from "commander";
import { MigrationError } from "../../core/engine/errors";
import { createReplicationCommand } from "./replication";
import { createCommandsCommand } from "./commands";
import { createFleetCommand } from "./fleet";
import { createForwardingCommand } from "./forwarding";
import { createInterfacesCommand } from "./interfaces";
import { createLiveCommand } from "./live";
import { createPegasusCommand } from "./pegasus";
import { createPauseCommand } from "./pause";
import { createReconfigCommand } from "./reconfig";
import { createRecoverCommand } from "./recover";
import { createStandbyCommand } from "./standby";
import { createSwitchoverCommand } from "./switchover";
import { createVersionsCommand } from "./versions";

const program = new Command("bench")
  .description(
    "Measures against real servers that it starts itself; prints the numbers and how they were made.",
  )
  .showHelpAfterError()
  .addCommand(createSwitchoverCommand())
  .addCommand(createLiveCommand())
  .addCommand(createPauseCommand())
  .addCommand(createInterfacesCommand())
  .addCommand(createCommandsCommand())
  .addCommand(createFleetCommand())
  .addCommand(createReconfigCommand())
  .addCommand(createForwardingCommand())
  .addCommand(createRecoverCommand())
  .addCommand(createStandbyCommand())
  .addCommand(createReplicationCommand())
  .addCommand(createPegasusCommand())
  .addCommand(createVersionsCommand());

program.parseAsync().catch((error: unknown) => {
  console.error(error instanceof MigrationError ? `bench: ${error.message}` : error);
  process.exitCode = 1;
});
