/** Which parts of a tree are copied, and from where to where. */
import { z } from "zod";
import type { RuntimeContext } from "../definition/runtime";
import type { ContextOf } from "../definition/define-step";
import { nameParam, sideParam, stepDefiner } from "../definition/define-step";
import { namesIn, type Ensemble, type FromTo } from "../../server/ensemble";
import { namespaceOn, type Namespace } from "../../tree/namespace";

/** With only the servers that are used. */
export interface TreePart extends FromTo {
  /** Paths on the servers, without any chroot. */
  readonly roots: readonly string[];
  /** Left out on both sides, with everything below, for example where clients queue for a lock. */
  readonly excluded: readonly string[];
}

export interface Tree {
  readonly from: Namespace;
  readonly to: Namespace;
  readonly roots: readonly string[];
  readonly excluded: (path: string) => boolean;
}

type Subject = Omit<TreePart, "excluded">;

/** The roots come from the arguments: a copy removes what only one side has below them. */
export const defineTreeStep = stepDefiner({
  names: z.object({ to: sideParam, fromServers: z.array(nameParam), toServers: z.array(nameParam) }),
  name: ({ from, to }: Subject) => ({ to: to.side, fromServers: namesIn(from), toServers: namesIn(to) }),
  host: ({ to }) => to.servers[0]?.name,
  find: ({ to, fromServers, toServers }, args) => ({
    from: args.ensemble(to === "target" ? "source" : "target").only(fromServers),
    to: args.ensemble(to).only(toServers),
    roots: args.treeRoots(),
  }),
});

/** These znodes were found in the consumers' files. They are only compared, and can only leave something out. */
export const treeParams = z.object({ excluded: z.array(z.string()) });

export function treeIn({ runtime, from, to, roots, params }: ContextOf<typeof treeParams, Subject>): Tree {
  return treeOf(runtime, { from, to, roots, excluded: params.excluded });
}

/** The name of the secret that has one `user:password` in each line. */
export const DIGESTS = "strategy.digests";

/** The identities that every session of a copy has, on both sides. */
export function digestsIn(runtime: Pick<RuntimeContext, "secret">): () => string[] {
  return () => runtime.secret(DIGESTS)?.split("\n") ?? [];
}

export function treeOf(
  runtime: Pick<RuntimeContext, "secret">,
  { from, to, roots, excluded }: TreePart,
): Tree {
  const end = (ensemble: Ensemble) =>
    namespaceOn({ name: namesIn(ensemble).join(","), servers: ensemble.servers, digest: digestsIn(runtime) });
  const left = new Set(excluded);
  return { from: end(from), to: end(to), roots, excluded: (path) => left.has(path) };
}
