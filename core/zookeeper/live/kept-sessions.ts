/**
 * Finds out which sessions are kept after the switch: those of clients that are not consumers, and may know both
 * ensembles.
 *
 * Consumers are restarted and open new sessions. So their old ones are ended, and no consumer waits for its own
 * ephemerals. Sessions without a connected client are ended too, because they may be old sessions of consumers.
 *
 * We ask the servers twice. Right before they stop, they know every client. But if a run is interrupted after that, it
 * continues from the step that follows live, and cannot ask them any more. Then the first answers count.
 */
import { ifReachable } from "../../engine/errors";
import type { Step } from "../../engine/step";
import { defineStep, runsOnce, type Work } from "../define-step";
import type { World } from "../../transports/contract";
import { ask, parseCons } from "../client/fourlw";
import { endpointsOf, type Ensemble } from "../side";
import type { MoveArgs, MoveFacts } from "../snapshot/move";

interface Args extends Ensemble {
  /** Addresses of the consumers, and of their writers. */
  readonly consumersAt: readonly string[];
}

interface KeptSessions {
  /** Decimal ids. */
  readonly sessions: readonly string[];
}

type Asked = "before it follows" | "before it stops";

const SAYS: Readonly<Record<Asked, string>> = {
  "before it follows": "find the sessions of clients that are not consumers: they are kept",
  "before it stops": "find those that began since",
};

export function keepSessionsStep(
  { origin, consumersAt = [] }: MoveArgs,
  { from }: MoveFacts,
  asked: Asked,
): Step {
  const { servers, clientPort } = origin;
  return keepSessions.step({
    id: idOf(asked),
    host: from.name,
    args: { servers, clientPort, consumersAt },
    says: SAYS[asked],
  });
}

const idOf = (asked: Asked) => `sessions ${asked}`;

export const keepSessions = defineStep<Args, KeptSessions>({
  kind: "zk.keepSessions",
  observe: runsOnce("found", "not looked for yet"),
  async apply({ world, args, say }) {
    const { clients, silent } = await askClients(world, args);
    if (silent.length > 0)
      say(`${silent.join(", ")}: no answer to cons, so no further sessions of its clients are kept`);
    const kept = clients.filter(({ address }) => !args.consumersAt.includes(address));
    return { sessions: kept.flatMap(({ sessionId }) => (sessionId ? [sessionId.toString()] : [])) };
  },
});

/** The sessions from both times. */
export function keptIn({ resultIfAny }: Pick<Work<unknown>, "resultIfAny">): ReadonlySet<bigint> {
  const both = Object.keys(SAYS) as Asked[];
  const sessions = both.flatMap((asked) => resultIfAny(keepSessions, idOf(asked))?.sessions ?? []);
  return new Set(sessions.map(BigInt));
}

/** For a preview: servers whose clients would lose their sessions. */
export async function formatEndingSessions(world: World, ensemble: Ensemble): Promise<string[]> {
  const { silent } = await askClients(world, ensemble);
  return silent.map(
    (server) => `sessions of the clients of ${server}: it does not answer cons (4lw.commands.whitelist)`,
  );
}

async function askClients(world: World, ensemble: Ensemble) {
  const servers = endpointsOf(world, ensemble);
  const answers = await Promise.all(servers.map((server) => ifReachable(ask(server, "cons"))));
  return {
    clients: answers.flatMap((answer) => (answer?.kind === "answered" ? parseCons(answer.text) : [])),
    silent: servers.filter((_, at) => answers[at]?.kind !== "answered").map(({ host }) => host.name),
  };
}
