/** `tsx test/lab/load/ctl.ts pause|resume|repoint CONNECT|status|stop`: sends a command to the running load. */
import { sendLoadCommand } from "./control";

sendLoadCommand(process.argv.slice(2).join(" ")).then(
  (reply) => console.log(reply),
  (error: Error) => {
    console.error(`load: ${error.message}`);
    process.exitCode = 1;
  },
);
