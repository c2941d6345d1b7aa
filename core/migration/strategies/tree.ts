/** Copies a part of the tree over the network (`core/zookeeper/tree/`), while both ensembles keep serving others. */
import { z } from "zod";
import { secretText } from "../../arguments/fields";
import type { Problem } from "../../engine/errors";
import { Refusal } from "../../engine/errors";
import type { Plan } from "../../engine/step";
import { endpointsOf } from "../../zookeeper/side";
import { checkQuorumServes } from "../../zookeeper/snapshot/observe";
import { DIGESTS, digestsIn, endpointOn, refuseMasked, surveyTree } from "../../zookeeper/tree";
import { planTreeMove } from "../../zookeeper/tree/plan";
import { formatBytes, formatCount, upperBound } from "../plan/bounds";
import { silentIn, withFlags } from "../sides";
import type { DataMove, Strategy, StrategyKind } from "./strategy";

const treeRoot = z.string().regex(/^(\/[^/\0\n]+)+$/, "a path such as /pegasus/onebox, not / itself");

const schema = z.strictObject({
  kind: z.literal("tree").describe("a part of the tree is copied"),
  roots: z.array(treeRoot).min(1).describe("the znodes that are copied with all below them"),
  digests: z
    .array(secretText.regex(/^[^:\n]+:[^\n]+$/, "user:password"))
    .meta({ secret: true })
    .optional()
    .describe(
      "the user:password of each digest login that the ACLs of these znodes need, for both ensembles",
    ),
});

export const tree = {
  name: "tree",
  schema,
  description: "{ kind: tree, roots: [/path] } (a part of it)",
  create: ({ roots, digests = [] }) => ({
    ...movePart(roots),
    secrets: { [DIGESTS]: digests.join("\n") || undefined },
  }),
} satisfies StrategyKind<z.output<typeof schema>>;

function movePart(roots: readonly string[]): Strategy {
  return {
    says: ["tree", ...roots].join(" "),
    carries: roots,
    movesAll: false,
    check: (_desired, { ensemble }) => checkQuorumServes(ensemble),
    plan: (move, { ensemble }) => planPart(move, roots, silentIn(ensemble)),
    offline: (move) => planPart(move, roots),
    async observeRollback({ desired }, { source, target }) {
      return {
        problems: [...checkQuorumServes(source), ...checkQuorumServes(target).map(orRecover)],
        source: withFlags(desired.source, source),
        plan: (move) => planPart(move, roots, silentIn(source, target)),
      };
    },
    async review({ world }, { source, consumers }) {
      const servers = endpointsOf(world, source);
      const endpoint = endpointOn({ name: "source", servers, digest: digestsIn(world) });
      const left = new Set(consumers.flatMap(({ excluded }) => excluded));
      const survey = await surveyTree(endpoint, roots, { excluded: (path) => left.has(path) });
      if (survey.masked.length > 0)
        throw new Refusal(survey.masked.map((path) => refuseMasked(endpoint, path).problem));
      const copy = Math.ceil(8 + upperBound(survey.znodes) / 20_000);
      const size = `under ${formatCount(survey.znodes)} znodes, under ${formatBytes(survey.bytes)}`;
      return {
        size: `${roots.join(", ")}: ${size}`,
        data: `below ${roots.join(", ")}: ${size}; ephemerals stay behind`,
        cannotMove: [],
        pause: `about ${copy} s without meta servers`,
        pauseParts: "stop 1 s, copy the rest and compare it, start 5 s",
      };
    },
  };
}

/** @param silent servers that do not serve although a quorum does. The move does without them. */
export function planPart(
  { operation, origin, destination, excluded, consumerFence: fence }: DataMove,
  roots: readonly string[],
  silent?: ReadonlySet<string>,
): Plan {
  return planTreeMove({ operation, origin, destination, silent, roots, excluded, fence });
}

/** Pegasus's replica servers hold newer data than the source's old metadata, and enough to rebuild it. */
function orRecover(problem: Problem): Problem {
  const recovery =
    "If it is lost for good, set strategy { kind: none }, method recover and active: source. That rebuilds the " +
    "metadata on the source from the replica servers.";
  return { ...problem, fix: `${problem.fix} ${recovery}` };
}
