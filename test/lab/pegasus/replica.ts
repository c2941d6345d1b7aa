/**
 * Stand-in for Pegasus's replica server: `tsx test/lab/pegasus/replica.ts CONFIG.ini -app_list replica`. README.md
 * lists where it matches the real server and where it differs.
 */
import { ReplicaServer } from "./replica/replica-server";
import { initStandInProcess } from "./server/process";

void initStandInProcess("replica", process.argv.slice(2)).then((started) => new ReplicaServer(started).run());
