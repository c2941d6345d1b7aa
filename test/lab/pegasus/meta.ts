/**
 * Stand-in for Pegasus's meta server: `tsx test/lab/pegasus/meta.ts CONFIG.ini -app_list meta`. README.md lists where
 * it matches the real server and where it differs.
 */
import { MetaServer } from "./meta/meta-server";
import { initStandInProcess } from "./server/process";

void initStandInProcess("meta", process.argv.slice(2)).then((started) => new MetaServer(started).run());
