/**
 * Warns if the migration changes the format of the answer to `mntr`, which monitoring agents parse. Pure.
 *
 * That happens if only one side uses the Prometheus metrics provider. With that provider, `mntr` prints `5.0` for `5`, and adds
 * lines with labels and `NaN` in no fixed order. collectd and Telegraf then lose most of their metrics without an error
 * (influxdata/telegraf issue 11520). Few sites are affected, so each warning is kept to one line of the preview.
 */
import { PROMETHEUS_PROVIDER } from "../../../zookeeper/config/config-files";
import { hasReleaseTrait } from "../../../zookeeper/config/releases";
import type { Settings } from "../../../zookeeper/config/settings";
import { getTargetSettings, isManaged, type TargetArgs } from "../../../zookeeper/config/target";
import { listDeniedWords } from "./equivalent-value";

/** @param sourceVersion undefined if it is unknown. The source is then assumed to answer `mntr`, and to support providers */
export function warnOfMntrChange(
  source: Settings,
  sourceVersion: string | undefined,
  target: TargetArgs,
): string[] {
  // Nobody depends on the format if the source does not answer `mntr` at all.
  if (!answersMntr(source, sourceVersion)) return [];
  const sourceUsesPrometheus = namesPrometheus(source) && supportsProviders(sourceVersion);
  const targetUsesPrometheus = namesPrometheus(getTargetSettings(target));
  if (sourceUsesPrometheus === targetUsesPrometheus) return [];

  // The argument `target.metrics` turns the provider on or off, but an existing target has no such argument.
  const sideWithPrometheus = sourceUsesPrometheus ? "source" : "target";
  if (!isManaged(target)) return [`mntr changes its format: only the ${sideWithPrometheus} uses Prometheus`];
  if (sideWithPrometheus === "source")
    return ["target.metrics: false turns Prometheus off, and changes mntr"];
  return ["mntr changes its format, unless you set target.metrics: false"];
}

function answersMntr(settings: Settings, version: string | undefined): boolean {
  const needsWhitelist = version !== undefined && hasReleaseTrait(version, "wordWhitelist");
  return !needsWhitelist || listDeniedWords(settings, ["mntr"]).length === 0;
}

function namesPrometheus(settings: Settings): boolean {
  return settings.get("metricsProvider.className") === PROMETHEUS_PROVIDER;
}

function supportsProviders(version: string | undefined): boolean {
  return version === undefined || hasReleaseTrait(version, "metricsProviders");
}
