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
import { markFinalized } from "../migration/finalize/mark-finalized";

export const handlers: Handlers<World> = {
  ...handlersOf([userCommand, rewriteFile, cleanSource, markFinalized]),
  ...serviceHandlers,
  ...ensembleHandlers,
  ...snapshotHandlers,
  ...treeHandlers,
  ...consumerHandlers,
};
