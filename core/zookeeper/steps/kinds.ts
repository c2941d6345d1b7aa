/** The handlers of the steps of snapshot and live moves. The plans in `migration/plan/` define their order. */
import { handlersOf } from "./definition/define-step";
import { closePort } from "./fence/close-port";
import { followOrigin } from "./cutover/follow-step";
import { keepSessions } from "./cutover/kept-sessions";
import { openPort } from "./cutover/open-port";
import { cutover } from "./cutover/cutover";
import { tellClients } from "./cutover/tell-clients";
import { handOverSessions, restoreTimeouts } from "./cutover/timeout-steps";
import { cleanStaging } from "./seed/clean-staging";
import { dataGuard } from "./undo/data-guard";
import { writersGone } from "./fence/writers-gone";
import { expectedTree } from "./verify/expected-tree";
import { compact } from "./seed/compact";
import { distribute } from "./seed/distribute";
import { noWrites } from "./fence/no-writes";
import { noWritesSince } from "./tail/no-writes-since";
import { verifyTree } from "./verify/verify-tree";
import { backUpData } from "./undo/back-up-data";
import { stage } from "./seed/stage";
import { stayedFenced } from "./fence/stayed-fenced";
import { stillLeads } from "./fence/still-leads";
import { tail } from "./tail/tail";
import { undoGuard } from "./undo/undo-guard";

export const snapshotHandlers = handlersOf([
  backUpData,
  stage,
  compact,
  distribute,
  writersGone,
  stillLeads,
  noWrites,
  tail,
  closePort,
  keepSessions,
  followOrigin,
  restoreTimeouts,
  cutover,
  handOverSessions,
  openPort,
  dataGuard,
  undoGuard,
  tellClients,
  expectedTree,
  verifyTree,
  noWritesSince,
  cleanStaging,
  stayedFenced,
]);
