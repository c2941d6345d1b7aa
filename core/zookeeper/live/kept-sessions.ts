/**
 * Finds out which sessions are kept after the cutover: those of clients that are not consumers, and may know both
 * ensembles.
 *
 * Consumers are restarted and open new sessions. So their old ones are ended, and no consumer waits for its own
 * ephemerals. Sessions without a connected client are ended too, because they may be old sessions of consumers.
 *
 * We ask the servers twice. Right before they stop, they know every client. But if a run is interrupted after that, it
 * continues from the step that follows live, and cannot ask them any more. Then the first answers count.
 */
import { z } from "zod";
import { ifReachable } from "../../engine/errors";
import type { Step } from "../../engine/step";
import { parseCons } from "../client/fourlw";
import { defineServerStep, runsOnce, type StepContext } from "../define-step";
import type { Ensemble } from "../ensemble";
import type { MoveArgs, MoveFacts } from "../snapshot/move";

const askedParam = z.enum(["before it follows", "before it stops"]);

type Asked = z.output<typeof askedParam>;

const ACTIONS: Readonly<Record<Asked, string>> = {
  "before it follows": "find the sessions of clients that are not consumers: they are kept",
  "before it stops": "find those that began since",
};

export function keepSessionsStep(
  { from, consumersAt = [] }: MoveArgs,
  { donor }: MoveFacts,
  asked: Asked,
): Step {
  return keepSessions.step(
    { server: from.server(donor) },
    { id: idOf(asked), params: { asked, consumersAt } },
  );
}

const idOf = (asked: Asked) => `sessions ${asked}`;

export const keepSessions = defineServerStep({
  kind: "zk.keepSessions",
  role: "prepare",
  params: z.object({
    asked: askedParam,
    /** Where consumers and their writers were found to connect from. These are only compared, and never dialled. */
    consumersAt: z.array(z.string()).readonly(),
  }),
  /** Decimal ids. */
  result: z.object({ sessions: z.array(z.string().regex(/^-?\d+$/)) }),
  describe: ({ params }) => ({ action: ACTIONS[params.asked] }),
  observe: runsOnce("found", "not looked for yet"),
  async apply({ server, params, say }) {
    const { clients, silent } = await askClients(server.ensemble);
    if (silent.length > 0)
      say(`${silent.join(", ")}: no answer to cons, so no further sessions of its clients are kept`);
    const kept = clients.filter(({ address }) => !params.consumersAt.includes(address));
    return { sessions: kept.flatMap(({ sessionId }) => (sessionId ? [sessionId.toString()] : [])) };
  },
});

/** The sessions from both times. */
export function keptIn({ resultIfAny }: Pick<StepContext<unknown>, "resultIfAny">): ReadonlySet<bigint> {
  const sessions = askedParam.options.flatMap(
    (asked) => resultIfAny(keepSessions, idOf(asked))?.sessions ?? [],
  );
  return new Set(sessions.map(BigInt));
}

/** For a preview: servers whose clients would lose their sessions. */
export async function formatEndingSessions(ensemble: Ensemble): Promise<string[]> {
  const { silent } = await askClients(ensemble);
  return silent.map(
    (server) => `sessions of the clients of ${server}: it does not answer cons (4lw.commands.whitelist)`,
  );
}

async function askClients({ servers }: Ensemble) {
  const answers = await Promise.all(servers.map((server) => ifReachable(server.ask("cons"))));
  return {
    clients: answers.flatMap((answer) => (answer?.kind === "answered" ? parseCons(answer.text) : [])),
    silent: servers.filter((_, at) => answers[at]?.kind !== "answered").map(({ name }) => name),
  };
}
