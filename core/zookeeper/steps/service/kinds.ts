/** The steps that start and stop servers. */
import { indexHandlersByKind } from "../definition/define-step";
import { awaitQuorum } from "./await-quorum";
import { sessionIds, sessionIdsOnUndo } from "./session-ids";
import { start } from "./start";
import { stop } from "./stop";

export const serviceHandlers = indexHandlersByKind([stop, start, awaitQuorum, sessionIds, sessionIdsOnUndo]);
