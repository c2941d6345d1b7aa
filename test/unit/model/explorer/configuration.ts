/** The part of a stack's configuration that sequences edit. Whatever is absent has the product's default. Pure. */
import type { ActiveSide } from "../../../../core/engine/operation";

export interface Configuration {
  readonly active: ActiveSide;
  /** The name of each target member in `hosts`, by its machine. */
  readonly members: Readonly<Record<string, string>>;
  readonly hasSource: boolean;
  readonly hasConsumer: boolean;
  /** @default the topology's */
  readonly strategy?: string | { readonly kind: "none" };
  /** @default the topology's */
  readonly forwarding?: string;
  /** With `names`, where the old hosts' IP addresses replace their names: `ssh` for `connection.host` alone, or `all`. With `addresses`, SSH uses those that stay. */
  readonly byAddress?: string;
  /** The old host that is declared in `source.lost`. No edit sets this. */
  readonly lost?: string;
  readonly heap?: string;
  /** Whether the target's clients log in with a password: `true`, or `broken` for settings with which that fails. */
  readonly logins?: string;
  readonly notInherited?: readonly string[];
  readonly version?: string;
  readonly finalized?: true;
  readonly sourceRetired?: true;
  readonly cleanUpSource?: true;
  /** The tokens of the migration. */
  readonly acceptLoss?: readonly string[];
  /** The tokens of the ensemble. */
  readonly targetLoss?: readonly string[];
  readonly acceptForeignClients?: true;
  /** No edit sets this, because it has a random token. See `performCommand`. */
  readonly takeOverFrom?: string;
  /** The number of writes in the backup to restore, which also identifies that backup. */
  readonly restoreFrom?: number;
  /** Whether an `up` has succeeded with this configuration. */
  readonly isApplied?: boolean;
  /** The configuration before the last edit. */
  readonly previous?: Configuration;
}

type Edit = (configuration: Configuration, value: string) => Configuration;

/** Written as `KEY=VALUE`. An edit that does not apply changes nothing, so any command can be left out of a sequence. */
export const EDITS: Readonly<Record<string, Edit>> = {
  active: (old, side) => ({ ...old, active: side === "source" ? "source" : "target" }),
  strategy: (old, strategy) => ({ ...old, strategy }),
  forwarding: (old, forwarding) => ({ ...old, forwarding }),
  byAddress: (old, byAddress) => ({ ...old, byAddress }),
  heap: (old, heap) => ({ ...old, heap }),
  logins: (old, logins) => ({ ...old, logins }),
  /** The value is a list in brackets, as a refusal prints it. */
  "target.notInherited": (old, list) => ({ ...old, notInherited: list.slice(1, -1).split(/, ?/) }),
  version: (old, version) => ({ ...old, version }),
  consumer: (old, value) => ({ ...old, hasConsumer: value === "true" }),
  source: (old, value) => ({ ...old, hasSource: value === "true" }),
  finalized: setFlag("finalized"),
  sourceRetired: setFlag("sourceRetired"),
  cleanUpSource: setFlag("cleanUpSource"),
  /** `false` removes all tokens. With `shown`, `performCommand` adds those that the preview prints. */
  acceptLoss: (old, value) =>
    value === "false" ? { ...old, acceptLoss: undefined, targetLoss: undefined } : old,
  "options.acceptLoss": addToken("acceptLoss"),
  "target.acceptLoss": addToken("targetLoss"),
  acceptForeignClients: setFlag("acceptForeignClients"),
  restoreFrom: (old, writes) => ({ ...old, restoreFrom: writes === "false" ? undefined : Number(writes) }),
  add: (old, machine) => ({ ...old, members: { [machine]: `${machine}a`, ...old.members } }),
  remove(old, machine) {
    const { [machine]: _removed, ...members } = old.members;
    return { ...old, members };
  },
  rename: (old, machine) => replaceMember(old, `${machine}:${machine}`, (name) => `${name}r`),
  /** `OLD:NEW` machine. The new member has a new name. */
  replace: (old, machines) => replaceMember(old, machines, (_name, machine) => `${machine}a`),
  /** `OLD:NEW` machine. The new member takes over the name. */
  readdress: (old, machines) => replaceMember(old, machines, (name) => name),
  /** `NAME:MACHINE`. Like `readdress`, for advice, which knows a member only by its name. An unknown one is added. */
  assign(old, pair) {
    const [name, joining = ""] = pair.split(":");
    const leaving = Object.keys(old.members).find((machine) => old.members[machine] === name);
    return leaving
      ? replaceMember(old, `${leaving}:${joining}`, (kept) => kept)
      : EDITS["add"]!(old, joining);
  },
  /** Goes back by this many edits, or with `applied` to the last successful `up`. */
  revert(old, count) {
    let earlier = old;
    if (count === "applied") while (!earlier.isApplied && earlier.previous) earlier = earlier.previous;
    for (let step = 0; step < Number(count); step++) earlier = earlier.previous ?? earlier;
    return earlier;
  },
};

export function createConfiguration(targetSize: number, hasConsumer: boolean): Configuration {
  const machines = Array.from({ length: targetSize }, (_, index) => `zk-new${index + 1}`);
  const members = Object.fromEntries(machines.map((machine) => [machine, machine]));
  return { active: "source", members, hasSource: true, hasConsumer };
}

/** @param args a command's arguments, of which options such as `--refresh` are ignored */
export function applyEdits(previous: Configuration, args: readonly string[]): Configuration {
  let edited = previous;
  for (const [key = "", value = ""] of args.map((arg) => arg.split("=")))
    edited = EDITS[key]?.(edited, value) ?? edited;
  return edited === previous ? previous : { ...edited, previous, isApplied: false };
}

function setFlag(key: keyof Configuration): Edit {
  return (old, value) => ({ ...old, [key]: value === "true" || undefined });
}

function addToken(key: "acceptLoss" | "targetLoss"): Edit {
  return (old, token) => (old[key]?.includes(token) ? old : { ...old, [key]: [...(old[key] ?? []), token] });
}

export function listTokens({ acceptLoss = [], targetLoss = [] }: Configuration): string[] {
  return [...acceptLoss, ...targetLoss];
}

function replaceMember(
  old: Configuration,
  machines: string,
  chooseName: (name: string, machine: string) => string,
): Configuration {
  const [leaving = "", joining = ""] = machines.split(":");
  const { [leaving]: name, ...others } = old.members;
  if (name === undefined || joining in others) return old;
  return { ...old, members: { ...others, [joining]: chooseName(name, joining) } };
}
