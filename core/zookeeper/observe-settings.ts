/** Reads the settings that the servers of an ensemble really have. */
import { lt } from "semver";
import { ifKnown } from "../engine/fact";
import type { Ensemble, Server } from "./ensemble";
import type { EnsembleFacts, SeenServer } from "./observe";
import { pathSeenBy, settingsIn } from "./running-config";
import { JAAS, LIMITS, WORDS, type EnsembleSettings, type Settings } from "./settings";

/** Servers whose configuration is not known are left out. `check-visible.ts` refuses those that run. */
export async function observeSettings(ensemble: Ensemble, facts: EnsembleFacts): Promise<EnsembleSettings> {
  const each = await Promise.all(
    facts.servers.map(async ({ server: { name }, seen }) => {
      const settings = seen && (await readSettings(ensemble.server(name), seen));
      return settings ? [[name, settings] as const] : [];
    }),
  );
  return { version: facts.version, servers: new Map(each.flat()) };
}

/** Before 3.5.3, a server without a list answers these, too. They only read, and monitors and HBase use them. */
const WORDS_OF_OLD = "stat,wchs,dump,envi";

async function readSettings(server: Server, seen: SeenServer): Promise<Settings | undefined> {
  const config = ifKnown(seen.config);
  if (!config || seen.process.state !== "known") return undefined;
  const settings = settingsIn(config);
  const [conf, logins] = await Promise.all([
    seen.answer.kind === "serving" ? server.ask("conf") : undefined,
    readJaas(server, seen),
  ]);
  // A file that is gone may have had a login for the server. One without a section for it has none.
  if (logins && !/\b\w*Server\w*\s*\{/.test(logins) && !settings.has("sasl.serverconfig"))
    settings.delete(JAAS);
  if (seen.answer.kind === "serving" && lt(seen.answer.version, "3.5.3-0") && !settings.has(WORDS))
    settings.set(WORDS, WORDS_OF_OLD);
  if (conf?.kind === "answered") correct(settings, conf.text);
  return settings;
}

/** The text of the server's JAAS file, which may hold secrets. Undefined if it has none. */
export async function readJaas({ host }: Server, seen: SeenServer): Promise<string | undefined> {
  const [config, process] = [ifKnown(seen.config), ifKnown(seen.process)];
  const path =
    config &&
    settingsIn(config)
      .get(JAAS)
      ?.replace(/^=?(file:)?/, "");
  return path && process ? (await host.readFile(pathSeenBy(process.pid, path)))?.toString() : undefined;
}

/** The file may have been edited since the server read it. `conf` says what it has in memory. */
function correct(settings: Map<string, string>, conf: string): void {
  for (const key of ["tickTime", "minSessionTimeout", "maxSessionTimeout", "maxClientCnxns"]) {
    const value = new RegExp(`^${key}=(\\d+)$`, "m").exec(conf)?.[1];
    if (value === undefined) continue;
    const limit = LIMITS[key] ?? ((some: Settings) => some.get(key));
    if (limit(settings) !== limit(new Map([...settings, [key, value]]))) settings.set(key, value);
  }
}
