/**
 * Stand-in for Pegasus's meta server: `tsx test/lab/pegasus/meta.ts CONFIG.ini -app_list meta`. README.md says what it does
 * like the real one, and what it does not do.
 */
import { MetaServer } from "./meta/meta-server";
import { startProcess } from "./server/process";

void startProcess("meta", process.argv.slice(2)).then((started) => new MetaServer(started).run());
