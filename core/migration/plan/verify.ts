/**
 * Business verification: checks that a consumer does its work, before it is fenced and after it was repointed.
 *
 * If a check fails before the move, we refuse and fence nobody. After the move, nobody could tell what caused the
 * failure.
 */
import { commandSteps } from "../../consumers/steps/command";
import type { ObservedConsumer } from "../../consumers/driver";
import type { Phase, Stage } from "../../engine/step";
import type { UserCommand } from "../../transports/contract";
import type { MigrationArgs } from "../args";
import { sidesOf } from "../sides";

/** One check after the other, in the user's order. */
function verifyStages(purpose: string, commands: readonly UserCommand[], phase: Phase): Stage[] {
  const proves = "the business's own check passes";
  return commandSteps(purpose, commands, { proves }).map((step) => ({ phase, steps: [step] }));
}

/** Each consumer's built-in check, then the user's own. */
export function checksBefore(desired: MigrationArgs, consumers: readonly ObservedConsumer[]): Stage[] {
  const { verify } = desired;
  return consumers.flatMap((one) => [
    ...one.preflight({ ...sidesOf(desired, "target"), restore: false }),
    ...verifyStages(
      `verify ${one.consumer.name} before the move`,
      verify[one.consumer.name] ?? [],
      "prepare",
    ),
  ]);
}

/** Adds the user's checks to a repointing, right before the writers continue. */
export function withVerify(
  stages: readonly Stage[],
  { verify }: Pick<MigrationArgs, "verify">,
  consumer: string,
): readonly Stage[] {
  const checks = verifyStages(`verify ${consumer}`, verify[consumer] ?? [], "repoint");
  const release = stages.findIndex((stage) => stage.phase === "release");
  const at = release === -1 ? stages.length : release;
  return [...stages.slice(0, at), ...checks, ...stages.slice(at)];
}
