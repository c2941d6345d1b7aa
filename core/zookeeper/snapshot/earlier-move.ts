/** What the plan of an earlier move knew of the ensemble that it left. Its servers show nothing once they are stopped. */
import { z } from "zod";
import type { Run } from "../../engine/journal";
import { stepsOf } from "../../engine/step";
import { nameParam } from "../define-step";
import type { EnsembleTraits } from "../ensemble";
import { backUpData } from "./back-up-data";
import { stage, traitsParam } from "./stage";

export interface EarlierMove {
  /** The server whose files were copied. */
  readonly donor: string;
  readonly traits?: EnsembleTraits;
  /** Names of the servers without a vote. */
  readonly observers: readonly string[];
  readonly acceptDataLoss: boolean;
}

/** Undefined if that run did not copy the whole ensemble. */
export function earlierMove(run: Pick<Run, "plan"> | undefined): EarlierMove | undefined {
  if (!run) return undefined;
  const staged = stage.paramsIn(run.plan);
  if (!staged) return ofFormat1(run);
  const { donor, fromTraits: traits, limits } = staged;
  const observers = backUpData.paramsIn(run.plan)?.fromObservers ?? [];
  return { donor, traits, observers, acceptDataLoss: limits.acceptDataLoss };
}

const stagedIn1 = z.object({ from: nameParam, originLimits: z.unknown(), acceptDataLoss: z.boolean() });
const backedUpIn1 = z.object({
  left: z.object({ servers: z.array(z.object({ name: nameParam, observer: z.boolean().optional() })) }),
});

/** Version 0.2 wrote the same facts under other names. */
function ofFormat1({ plan }: Pick<Run, "plan">): EarlierMove | undefined {
  const argsOf = ({ kind }: { readonly kind: string }) =>
    stepsOf(plan).find((step) => step.kind === kind)?.params;
  const staged = stagedIn1.safeParse(argsOf(stage)).data;
  if (!staged) return undefined;
  const servers = backedUpIn1.safeParse(argsOf(backUpData)).data?.left.servers ?? [];
  return {
    donor: staged.from,
    traits: traitsParam.safeParse(staged.originLimits).data,
    observers: servers.filter(({ observer }) => observer).map(({ name }) => name),
    acceptDataLoss: staged.acceptDataLoss,
  };
}
