/** Copies, compares, dumps and removes subtrees over the wire. */
export { compareTrees } from "./compare";
export { copyTree } from "./copy";
export { dumpTree } from "./dump";
export { namespaceOn, type Namespace } from "./namespace";
export { loadTree } from "./load";
export { formatProgress } from "./progress";
export { refuseMasked } from "./refuse";
export { removeTree } from "./remove";
export { surveyTree } from "./survey";
