/** The steps that a move over the wire is made of. Their order is in `plan.ts`. */
import { handlersOf } from "../define-step";
import { copyBulk } from "./copy-bulk";
import { proveCopy } from "./prove-copy";
import { setAside } from "./set-aside";

export const treeHandlers = handlersOf([setAside, copyBulk, proveCopy]);
