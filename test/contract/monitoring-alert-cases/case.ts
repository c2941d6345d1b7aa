/**
 * A test case of an alert: series in promtool's notation, a moment, and the alerts that fire at that moment. Every
 * alert has at least one case that fires and a similar case that stays silent. The silent case differs only in what the
 * alert is about.
 */
export interface AlertCase {
  readonly alert: string;
  /** What the case is about, for the test's name. */
  readonly description: string;
  /** Time between two values and between two evaluations. @default "15s" */
  readonly interval?: "15s" | "5m";
  /** Series → values in promtool's notation, one every {@link interval}. */
  readonly input: Readonly<Record<string, string>>;
  /** When the alert is evaluated, relative to the start of the series, for example "10m". */
  readonly at: string;
  /** The alerts that fire. Empty for a silent case. */
  readonly fires: readonly { readonly labels: Readonly<Record<string, string>>; readonly summary: string }[];
}

/** Labels of a server's metrics as set by the scrape targets. */
export function getServerLabels(
  host: string,
  role = "serving",
  side: "old" | "new" = "new",
): Record<string, string> {
  return { ensemble: `zk-${side}`, host, side, role, job: "zookeeper", instance: `${host}:7000` };
}

/** Labels of a host's metrics. */
export function getNodeExporterLabels(
  host: string,
  role = "serving",
  side: "old" | "new" = "new",
): Record<string, string> {
  return { ensemble: `zk-${side}`, host, side, role, job: "zookeeper-hosts", instance: `${host}:9100` };
}

/** Labels of an alert that aggregates over all servers of an ensemble. */
export function getEnsembleLabels(role = "serving", side: "old" | "new" = "new"): Record<string, string> {
  return { ensemble: `zk-${side}`, side, role };
}

export function formatSeries(name: string, labels: Readonly<Record<string, string>>): string {
  const pairs = Object.entries(labels).map(([label, value]) => `${label}="${value}"`);
  return `${name}{${pairs.join(",")}}`;
}

/** A case that fires, and a similar case that stays silent. */
export function createFiringAndSilentCases(
  alert: string,
  at: string,
  fires: { description: string; input: AlertCase["input"]; labels: Record<string, string>; summary: string },
  silent: { description: string; input: AlertCase["input"] },
): AlertCase[] {
  const { labels, summary } = fires;
  return [
    { alert, at, description: fires.description, input: fires.input, fires: [{ labels, summary }] },
    { alert, at, description: silent.description, input: silent.input, fires: [] },
  ];
}

/** Like {@link createFiringAndSilentCases}, for alerts that take hours: one value every five minutes. */
export function createSlowFiringAndSilentCases(
  ...cases: Parameters<typeof createFiringAndSilentCases>
): AlertCase[] {
  return createFiringAndSilentCases(...cases).map((alertCase) => ({ ...alertCase, interval: "5m" }));
}
