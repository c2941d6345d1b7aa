/**
 * In a refresh, Pulumi calls `diff` right after `read`, only to mark the resource as changed in its table. A resource's own `diff`
 * would plan the repair, print that plan as if it ran, and fail the refresh if the repair is refused. So that call is answered
 * here, from what `read` has found. A `diff` that decides about an update always follows a `check`, and is passed on.
 */
import { isDeepStrictEqual } from "node:util";
import { getSelfUrn, type Lifecycle, type Properties } from "./lifecycle";

export function withRefreshDiff(inner: Lifecycle): Lifecycle {
  const checkedUrns = new Set<string | undefined>();
  const hasChangedById = new Map<string, boolean>();
  return {
    ...inner,

    check(olds, news) {
      checkedUrns.add(getSelfUrn(news));
      return inner.check(olds, news);
    },

    async read(id, stored) {
      const result = await inner.read(id, stored);
      hasChangedById.set(id, hasChanged(stored, result.props));
      return result;
    },

    async diff(id, olds, news) {
      const changes = hasChangedById.get(id);
      const isPartOfRefresh = changes !== undefined && !checkedUrns.has(getSelfUrn(news));
      return isPartOfRefresh ? { changes } : inner.diff(id, olds, news);
    },
  };
}

function hasChanged(stored: Properties, refreshed: Properties): boolean {
  const { drift, activeSide } = refreshed;
  const hasDrift = Array.isArray(drift) && drift.length > 0;
  return hasDrift || !isDeepStrictEqual(activeSide, stored["activeSide"]);
}
