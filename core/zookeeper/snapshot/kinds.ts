/** The steps that a move by snapshot is made of. Their order is in `plan.ts`. */
import { handlersOf } from "../define-step";
import { closePort } from "../live/close-port";
import { followOrigin } from "../live/follow-step";
import { keepSessions } from "../live/kept-sessions";
import { openPort } from "../live/open-port";
import { cutover } from "../live/cutover";
import { tellClients } from "../live/tell-clients";
import { handOverSessions, restoreTimeouts } from "../live/timeout-steps";
import { cleanStaging } from "./clean-staging";
import { dataGuard } from "./data-guard";
import { writersGone } from "./writers-gone";
import { expectedTree } from "./expected-tree";
import { compact } from "./compact";
import { distribute } from "./distribute";
import { noWrites } from "./no-writes";
import { noWritesSince } from "./no-writes-since";
import { verifyTree } from "./verify-tree";
import { backUpData } from "./back-up-data";
import { stage } from "./stage";
import { stayedFenced } from "./stayed-fenced";
import { stillLeads } from "./still-leads";
import { tail } from "./tail";
import { undoGuard } from "./undo-guard";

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
