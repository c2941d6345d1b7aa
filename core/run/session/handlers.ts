/** Every kind of step, and who carries it out. */
import { userCommand } from "../../command-step";
import type { Handlers } from "../../engine/step";
import { rewriteFile } from "../../rewrite-step";
import { handlersOf } from "../../step-kind";
import type { World } from "../../transports/contract";
import { ensembleHandlers } from "../../zookeeper/ensemble/kinds";
import { serviceHandlers } from "../../zookeeper/service/kinds";
import { snapshotHandlers } from "../../zookeeper/snapshot/kinds";
import { treeHandlers } from "../../zookeeper/tree/kinds";
import { consumerHandlers } from "../consumers/consumer-kinds";
import { cleanSource } from "../migration/finalize/clean-source";
import { disableSource } from "../migration/finalize/disable-source";
import { markFinalized } from "../migration/finalize/mark-finalized";

/** The kinds that a move or a repointing may have. Only these runs are ever resumed or undone from a journal. */
export const movingHandlers: Handlers<World> = {
  ...handlersOf([userCommand, rewriteFile]),
  ...serviceHandlers,
  ...snapshotHandlers,
  ...treeHandlers,
  ...consumerHandlers,
};

export const handlers: Handlers<World> = {
  ...movingHandlers,
  ...handlersOf([disableSource, cleanSource, markFinalized]),
  ...ensembleHandlers,
};
