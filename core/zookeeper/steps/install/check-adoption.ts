/** Keeps an adoption from changing an installed setting that the user has not asked to change. Pure. */
import { defineProblem, type Problem } from "../../../engine/errors";
import { advise, OR, SAME_COMMAND, setting } from "../../../engine/remedy";
import { getHostAddress, type EnsembleArgs } from "../../config/args";
import { renderConfigFiles } from "../../config/config-files";
import { readServerSettings } from "../../config/file-settings";
import type { ServerState } from "./observe";

/** A setting that could not be adopted is harmless if the arguments yield the same value anyway. */
export function checkAdoptionKeepsSettings(args: EnsembleArgs, servers: readonly ServerState[]): Problem[] {
  const { leftOut = [] } = args.pendingAdoption ?? {};
  const members = servers.filter(({ name }) => name in args.hosts);
  const changed = leftOut.filter((name) => members.some((state) => wouldChange(args, state, name)));
  return changed.length > 0 ? [settingsNotAdoptedProblem(changed, args)] : [];
}

function wouldChange(args: EnsembleArgs, state: ServerState, name: string): boolean {
  const address = getHostAddress(args.hosts, state.name);
  const installed = new Map([...(state.replaced?.files ?? []), ...state.files]);
  const wanted = renderConfigFiles(args, state.name, state).map(
    ({ path, content }) => [path, content] as const,
  );
  const installedValue = readServerSettings(installed, address).get(name);
  return (
    installedValue !== undefined && installedValue !== readServerSettings(new Map(wanted), address).get(name)
  );
}

/** Lists only the names of the settings, because their values may be secrets. */
const settingsNotAdoptedProblem = defineProblem(
  "installed-settings-not-adopted",
  (names: readonly string[], { notInherited }: EnsembleArgs) => {
    const excluded = new Set([
      ...notInherited,
      ...names.map((name) =>
        name.replace(/^metricsProvider\.(className|exporter|httpPort|exportJvmInfo)$/, "metrics"),
      ),
    ]);
    return {
      where: "target",
      message:
        `the installed files set ${names.join(", ")}, which the arguments would change without stating it. ` +
        "Secrets, classes, programs and metrics are not taken from the hosts, nor is a setting on which the members disagree.",
      ...advise`To keep them, state their installed values in zooCfg, secretSettings, jvm or metrics, and run ${SAME_COMMAND} again.
        ${OR}To give them up, set ${setting("target.notInherited", `[${[...excluded].join(", ")}]`)}, and run ${SAME_COMMAND} again.`,
    };
  },
);
