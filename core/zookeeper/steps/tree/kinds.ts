/** The steps that a move over the wire is made of. Their order is in `plan.ts`. */
import { handlersOf } from "../definition/define-step";
import { copyBulk } from "./copy-bulk";
import { verifyCopy } from "./verify-copy";
import { retireData } from "./start-target";
import { backUpData } from "./back-up-data";

export const treeHandlers = handlersOf([backUpData, copyBulk, verifyCopy, retireData]);
