/**
 * The types that make up a plan, and the interface of the handlers that run its steps.
 *
 * A plan is a sequence of stages, and the steps of a stage run concurrently. Steps are plain JSON, so a plan can be
 * journaled before its first step and resumed by another process (`../stored-plan.ts`).
 */
export type { ServerLaunch, SourceTraits } from "../source-traits";
export * from "./handler";
export * from "./phase";
export * from "./plan";
export * from "./stage";
export * from "./step";
