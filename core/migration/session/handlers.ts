/** Every kind of step, and who carries it out. */
import type { Handlers } from "../../engine/step";
import { handlersOf } from "../../zookeeper/define-step";
import type { World } from "../../transports/contract";
import { ensembleHandlers } from "../../zookeeper/install/kinds";
import { serviceHandlers } from "../../zookeeper/service/kinds";
import { snapshotHandlers } from "../../zookeeper/snapshot/kinds";
import { treeHandlers } from "../../zookeeper/tree/kinds";
import { consumerHandlers } from "../../consumers/drivers";
import { cleanSource } from "../finalize/clean-source";
import { disableSource } from "../finalize/disable-source";
import { markFinalized } from "../finalize/mark-finalized";

/** The kinds that a move or a repointing may have. Only these runs are ever resumed or undone from a journal. */
export const movingHandlers: Handlers<World> = {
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
