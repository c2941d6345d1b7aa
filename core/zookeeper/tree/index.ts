/** Surveys, dumps, loads and removes subtrees over the wire. */
export { dumpTree } from "./dump";
export { createNamespace, type Namespace } from "./namespace";
export { loadTree } from "./load";
export { listAclObstacles, toAclSubject, type AclSubject } from "./rights";
export { removeTree } from "./remove";
export { surveyTree } from "./survey";
