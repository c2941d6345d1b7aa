/**
 * Extracts metric names from queries, using Prometheus's own grammar, and from recordings.
 *
 * The recordings (recorded/) are what the metrics ports of real servers and of a real node exporter answered under
 * load. There is one for each state in which the answers differ: leading, following, and without quorum.
 */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { buildDashboard } from "../../../scripts/reference/dashboard/dashboard";
import { DASHBOARD_ROWS } from "../../../scripts/reference/dashboard/panels";
import type { MonitoringArgs } from "../../../core/monitoring/args";
import { applyMonitoringDefaults } from "../../../core/monitoring/args";
import { buildAlertGroups } from "../../../core/monitoring/files";
import { RECORDING_RULES } from "../../../core/monitoring/recording";
import { parser } from "@prometheus-io/lezer-promql";

/** Lists every PromQL query that the provider generates, paired with the name of its rule or panel. */
export function listAllQueries(args: MonitoringArgs): [string, string][] {
  const alerts = Object.values(buildAlertGroups(applyMonitoringDefaults(args))).flat();
  return [
    ...RECORDING_RULES.map(({ record, expr }): [string, string] => [record, expr]),
    ...alerts.map(({ name, expr }): [string, string] => [name, expr]),
    ...DASHBOARD_ROWS.flatMap(({ charts }) => charts).flatMap(({ title, queries }) =>
      queries.map(({ expr }): [string, string] => [title, expr]),
    ),
    ...(buildDashboard().annotations?.list ?? []).flatMap(({ name, expr }): [string, string][] =>
      expr ? [[name, expr]] : [],
    ),
  ];
}

/** Metric names in a query, without duplicates. @throws on a query that is not PromQL. */
export function findQueryMetricNames(query: string): string[] {
  const names = new Set<string>();
  // Grafana replaces its variables before Prometheus gets the query. They are inside strings, so we can parse the query
  // as it is.
  parser.parse(query).iterate({
    enter(node) {
      if (node.type.isError) throw new Error(`not PromQL at ${node.from}: ${query}`);
      if (node.name === "Identifier" && node.node.parent?.name === "VectorSelector")
        names.add(query.slice(node.from, node.to));
    },
  });
  return [...names];
}

export function readRecordedMetricNames(...files: readonly string[]): Set<string> {
  return parseMetricNames(files.map((file) => readFileSync(join(__dirname, "recorded", file), "utf8")));
}

/** Names of metrics in the answers of metrics ports. */
export function parseMetricNames(answers: readonly string[]): Set<string> {
  return new Set(
    answers
      .flatMap((answer) => answer.split("\n"))
      .filter((line) => line !== "" && !line.startsWith("#"))
      .map((line) => line.split(/[{ ]/, 1)[0] ?? ""),
  );
}
