/** Each sequence has violated a property in the past. To watch one: `npm run explore -- --verbose --replay 'SEQUENCE'`. */
import "../operator";
import { formatSequence, parseSequence } from "./sequence";
import { createSimulator } from "./simulation";

const PAST_BUGS = {
  "a rollback copied an empty tree":
    "default; up active=target; wipe zk-new1 zk-new2 zk-new3; up active=source",
  "finalizing deleted the only copy":
    "default; up active=target; wipe zk-new1 zk-new2 zk-new3; up finalized=true cleanUpSource=true",
  "a server that broke at the commit blocked the rollback":
    "default; up; up active=target @ intent commit#1 @ break zk-new1; recover roll-back",
  "a failed change blocked the rollback":
    "default; up active=target; break zk-new1; up heap=512m; recover roll-back",
  "new host names blocked the rollback":
    "default; up active=target; up rename=zk-new1 rename=zk-new2 rename=zk-new3; recover roll-back",
  "a change during a standby let a rebooted replica accept writes":
    "default; up; standby; up heap=512m; reboot zk-new1",
  "a wiped replica accepted writes after a reboot": "default; up; standby; wipe zk-new3; reboot zk-new3",
  "replacing a hung member timed out":
    "default; up active=target; up finalized=true; hang zk-new1; up replace=zk-new1:zk-new4",
  "a resumed commit opened the target beside a source that was started by hand":
    "default; up; up active=target @ intent commit#1 @ kill; enable zk-old1 zk-old2 zk-old3; up active=source",
  "a stack could not be finalized without its old hosts":
    "default; up active=target; power-off zk-old1 zk-old2 zk-old3; recover finalize",
  "replacing the migration's resource rolled back": "default; up active=target; up --replace=data",
  "replacing the ensemble's resource uninstalled it": "default; up; up --replace=ensemble",
  "the id of an abandoned addition was assigned again":
    "default; up active=target; up finalized=true; up add=zk-new4 @ intent start zk-new4a#2 @ kill; up revert=1 add=zk-new5",
  "a replaced member could form a second quorum":
    "default; up active=target; power-off zk-new3; up replace=zk-new3:zk-new4; repair zk-new3",
  "status missed the outage after the first up was killed":
    "default; up active=target @ intent commit#1 @ kill",
};

const simulate = createSimulator();

test.each(Object.entries(PAST_BUGS))("%s", async (_bug, text) => {
  const simulation = await simulate(parseSequence(text));
  expect(simulation.failures).toEqual([]);
  // An interruption whose point no longer exists would be missing here.
  expect(formatSequence(simulation)).toBe(text);
});
