/**
 * One alert as data, and its Prometheus rule.
 *
 * The name of the alert is also the heading of its section in docs/guides/alerts.md, so the alert links to what to do. A unit
 * test checks that both lists are the same.
 */
import type { Monitoring } from "./args";

export interface Alert {
  /** The alert's name, which is also its heading in docs/guides/alerts.md. */
  readonly name: string;
  /** `critical` pages the on-call engineer, while `warning` can wait until morning. */
  readonly severity: "critical" | "warning";
  /** PromQL. The alert fires for every series in the answer. */
  readonly expr: string;
  /** How long `expr` must hold before the alert fires, for example "2m". */
  readonly for: string;
  /** One line. It may contain `{{ $labels.host }}` and `{{ $value }}`. */
  readonly summary: string;
  /**
   * Set if a planned write pause can trigger the alert, by lasting longer than {@link for}. The rule then gets the
   * label `announced`, and should be silenced before a cutover.
   */
  readonly announced?: boolean;
}

/** A rule in Prometheus' rule file. */
export interface AlertRule {
  readonly alert: string;
  readonly expr: string;
  readonly for: string;
  readonly labels: Readonly<Record<string, string>>;
  readonly annotations: Readonly<Record<string, string>>;
}

/** Selects the servers that should run, not those that were stopped on purpose. */
export const RUNNING_SELECTOR = 'role=~"serving|idle"';

export function toAlertRule(alert: Alert, monitoring: Monitoring): AlertRule {
  const { onCall, runbook } = monitoring;
  const labels: Record<string, string> = { severity: alert.severity };
  const annotations: Record<string, string> = {
    summary: alert.summary,
    runbook_url: `${escapeTemplate(runbook)}#${alert.name.toLowerCase()}`,
  };
  if (alert.announced) labels["announced"] = "true";
  if (onCall.length > 0) {
    labels["on_call"] = escapeTemplate(onCall.map(({ name }) => name).join(", "));
    annotations["on_call"] = escapeTemplate(
      onCall.map(({ name, contact }) => (contact ? `${name}: ${contact}` : name)).join("; "),
    );
  }
  return { alert: alert.name, expr: alert.expr, for: alert.for, labels, annotations };
}

/** Prometheus expands every label and annotation as a Go template, in which only `{{` begins an action. */
function escapeTemplate(text: string): string {
  return text.replace(/\{{2,}/g, '{{ "$&" }}');
}
