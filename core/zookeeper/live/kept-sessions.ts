/**
 * Finds out which sessions are kept after the cutover: those of clients that are not consumers, and may know both
 * ensembles.
 *
 * Consumers are restarted and open new sessions. So their old ones are ended, and no consumer waits for its own
 * ephemerals. Sessions without a connected client are ended too, because they may be old sessions of consumers.
 *
 * With `forwardClientPort`, every client can reach the new servers. Then all sessions are kept but those of such consumers.
 *
 * We ask the servers twice. Right before they stop, they know every client. But if a run is interrupted after that, it
 * continues from the step that follows live, and cannot ask them any more. Then the first answers count.
 */
import { z } from "zod";
import { ifReachable } from "../../engine/errors";
import type { Step } from "../../engine/step";
import { parseCons } from "../client/fourlw";
import { defineServerStep, runsOnce, zxidParam, type StepContext } from "../define-step";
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
  /** Decimal ids: of those that are kept, and if all others are, of those that are not. */
  result: z.object({ sessions: z.array(zxidParam), allBut: z.array(zxidParam).optional() }),
  describe: ({ params }) => ({ action: ACTIONS[params.asked] }),
  observe: runsOnce("found", "not looked for yet"),
  async apply({ server, params, say }) {
    const { mayForward } = server.ensemble;
    const { consumersAt } = params;
    if (mayForward && consumersAt.length === 0) return { sessions: [], allBut: [] };
    const { clients, silent } = await askClients(server.ensemble);
    const idsOf = (ofConsumers: boolean) =>
      clients.flatMap(({ address, sessionId }) =>
        sessionId && consumersAt.includes(address) === ofConsumers ? `${sessionId}` : [],
      );
    if (mayForward) return { sessions: [], allBut: idsOf(true) };
    if (silent.length > 0)
      say(`${silent.join(", ")}: no answer to cons, so no further sessions of its clients are kept`);
    return { sessions: idsOf(false) };
  },
});

/** Tells whether a session is kept, by the answers of both times. */
export function keptIn({
  resultIfAny,
}: Pick<StepContext<unknown>, "resultIfAny">): (session: bigint) => boolean {
  const results = askedParam.options.flatMap((asked) => resultIfAny(keepSessions, idOf(asked)) ?? []);
  const keepsOthers = results.some(({ allBut }) => allBut);
  const named = new Set(results.flatMap(({ sessions, allBut }) => allBut ?? sessions).map(BigInt));
  return (session) => named.has(session) !== keepsOthers;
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
