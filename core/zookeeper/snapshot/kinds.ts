/** The steps that a move by snapshot is made of. Their order is in `plan.ts`. */
import { handlersOf } from "../define-step";
import { closePort } from "../live/close-port";
import { followOrigin } from "../live/follow-step";
import { keepSessions } from "../live/kept-sessions";
import { openPort } from "../live/open-port";
import { redirect } from "../live/redirect";
import { switchOver } from "../live/switch-over";
import { tellClients } from "../live/tell-clients";
import { cleanStaging } from "./clean-staging";
import { writersGone } from "./writers-gone";
import { expectedTree } from "./expected-tree";
import { fold } from "./fold";
import { handOver } from "./hand-over";
import { noWrites } from "./no-writes";
import { noWritesSince } from "./no-writes-since";
import { prove } from "./prove";
import { setAside } from "./set-aside";
import { stage } from "./stage";
import { stayedFenced } from "./stayed-fenced";
import { stillLeads } from "./still-leads";
import { tail } from "./tail";
import { undoGuard } from "./undo-guard";

export const snapshotHandlers = handlersOf([
  setAside,
  stage,
  fold,
  handOver,
  writersGone,
  stillLeads,
  noWrites,
  tail,
  closePort,
  keepSessions,
  followOrigin,
  switchOver,
  openPort,
  undoGuard,
  tellClients,
  redirect,
  expectedTree,
  prove,
  noWritesSince,
  cleanStaging,
  stayedFenced,
]);
