/**
 * The ids of the steps that a move runs on each destination server, in their order. They are defined here because these
 * steps refer to each other by id, to find out how far the run has got on the same server.
 */
import type { Server } from "../../server/ensemble";

export function getStopStepId({ name }: Pick<Server, "name">): string {
  return `stop ${name}`;
}

export function getBackUpStepId({ name }: Pick<Server, "name">): string {
  return `back up ${name}`;
}

export function getStartStepId({ name }: Pick<Server, "name">): string {
  return `start ${name}`;
}
