/** Finds a working command for a consumer's {@link ConsumerTool}, such as Pegasus's shell. */
import type { PlainObject } from "../../core/configuration/connections";
import type { ConsumerTool } from "../../core/consumers/driver";
import type { Host } from "../../core/host/contract";
import type { OperatorPrompt } from "./operator";

/**
 * Tries the discovered commands, and then those that the operator types in.
 * @returns the argument, which names a host unless the command works on all. Empty if the operator has a problem to solve
 */
export async function chooseTool(
  consumer: string,
  members: readonly { readonly host: Host; readonly tool: ConsumerTool }[],
  operator: OperatorPrompt,
): Promise<PlainObject> {
  const first = members[0]?.tool;
  if (!first) return {};
  const working: { run: string; on: string }[] = [];
  const tryEverywhere = async (typed?: string) => {
    const failures: string[] = [];
    for (const { host, tool } of members)
      for (const run of typed === undefined ? tool.candidates : [typed]) {
        const failure = await tool.tryOn(host, run);
        if (failure === undefined) working.push({ run, on: host.name });
        else failures.push(`\`${run}\` on ${host.name}: ${failure}`);
      }
    return working.length === 0 && failures[0] ? first.toProblem(consumer, failures[0]) : undefined;
  };
  const problem = await tryEverywhere();
  if (problem) operator.logProblem(problem);
  if (working.length === 0)
    await operator.askUntilValid(`consumers.${consumer}.${first.key}`, first.question, tryEverywhere);
  const [chosen] = working;
  if (!chosen) return {};
  const worksEverywhere = members.every(({ host }) =>
    working.some(({ run, on }) => run === chosen.run && on === host.name),
  );
  return { [first.key]: worksEverywhere ? chosen.run : chosen };
}
