/**
 * Answers GET `/meta/*` with the same tables as the shell, as JSON on one line. While the metas wait for recovery,
 * there are no tables, and the status is 200.
 */
import { buildAppListTables, buildAppDetailTables } from "../answers/apps";
import { buildClusterInfoTable, buildNodeTables } from "../answers/cluster";
import { toTablesJson } from "../answers/tables";
import { toJsonResponse } from "../server/common-calls";
import type { HttpResult } from "../server/http-server";
import type { ClusterView } from "../server/protocol";

/**
 * Returns the handler for a path, or undefined if the path is not served. The caller checks whether this meta may
 * answer.
 */
export function findMetaHttpHandler(
  path: string,
  query: URLSearchParams,
): ((view: ClusterView) => HttpResult) | undefined {
  const detailed = query.has("detail");
  switch (path) {
    case "/meta/cluster":
      return (view) => toJsonResponse(Object.fromEntries(buildClusterInfoTable(view).pairs));
    case "/meta/nodes":
      return (view) => toJsonResponse(toTablesJson(buildNodeTables(view, detailed)));
    case "/meta/apps":
      return (view) =>
        toJsonResponse(toTablesJson(buildAppListTables(view, "http", { all: false, detailed })));
    case "/meta/app":
      return (view) => answerAppRequest(view, query.get("name") ?? "", detailed);
    default:
      return undefined;
  }
}

function answerAppRequest(view: ClusterView, name: string, detailed: boolean): HttpResult {
  const found = view.apps.find(
    (candidate) => candidate.app_name === name && candidate.status === "AVAILABLE",
  );
  if (found === undefined) return { status: 404, body: `table not found: "${name}"` };
  return toJsonResponse(toTablesJson(buildAppDetailTables(found, "http", detailed)));
}
