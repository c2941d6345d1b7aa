/**
 * A fake of Pulumi's engine. It calls the methods of the three resources in the same order and with the same inputs,
 * and saves the state when the engine does.
 *
 * So a killed run leaves the same state as a killed CLI. If a resource's create did not return, the resource is not in
 * the state, and destroy does not know about it.
 */
import { serveLifecycle } from "../providers/lifecycle/serve";
import { createFakeCommand } from "./unit/resources/fake-command";
import { ensembleLifecycle } from "../providers/zookeeper-ensemble";
import { REVIEWING_PROPERTY, type Properties } from "../providers/lifecycle/lifecycle";
import type { AnswerStore } from "../providers/lifecycle/preview-answers";
import { migrationLifecycle } from "../providers/zk-data-migration";
import { repointLifecycle } from "../providers/consumer-repoint";

/** Stands for the start of a provider process, which serves one command. */
function startProvider(answers?: AnswerStore) {
  const command = createFakeCommand(answers);
  return {
    ZooKeeperEnsemble: serveLifecycle("ensemble", ensembleLifecycle, command),
    ZkDataMigration: serveLifecycle("migration", migrationLifecycle, command),
    ConsumerRepoint: serveLifecycle("repoint", repointLifecycle, command),
  };
}

export interface Resource {
  readonly name: string;
  readonly type: keyof ReturnType<typeof startProvider>;
  readonly inputs: Properties;
}

interface RecordedResource extends Resource {
  readonly id: string;
  readonly outs: Properties;
  /** Whether its last operation failed partway. The next `up` then updates it, whatever `diff` says. */
  readonly hasInitErrors?: boolean;
  /** Whether its replacement exists, so that it only awaits its deletion. */
  readonly isReplaced?: boolean;
}

export interface StoredState {
  /** Each resource follows the ones that it depends on. */
  readonly resources: readonly RecordedResource[];
  /** The resources whose create was called but has not returned. The engine does not know the result. */
  readonly creating: readonly Resource[];
  /** The new inputs of an update that has not returned. Pulumi forgets them at its next write of the state, unlike `creating`. */
  readonly updating?: Resource;
}

export const EMPTY_STATE: StoredState = { resources: [], creating: [] };

interface EngineListener {
  save(state: StoredState): void;
  /** Called before a resource is changed, or in a preview instead of changing it. */
  beginOperation?(name: string, operation: "create" | "update" | "delete"): void;
}

export interface UpOptions {
  readonly isPreview?: boolean;
  /** The name of the resource in `--replace`. */
  readonly replace?: string;
  /** Give the same store to a preview and its update, if both belong to one command. */
  readonly answers?: AnswerStore;
}

export class FakeEngine {
  private provider = startProvider();

  constructor(
    public state: StoredState,
    private readonly listener: EngineListener,
  ) {}

  /** @param program each resource follows the ones that it depends on */
  async up(program: readonly Resource[], options: UpOptions = {}): Promise<void> {
    this.provider = startProvider(options.answers);
    for (const resource of program) await this.register(resource, options);
    for (const recorded of this.state.resources.toReversed()) {
      if (!recorded.isReplaced && program.some(({ name }) => name === recorded.name)) continue;
      this.listener.beginOperation?.(recorded.name, "delete");
      if (options.isPreview) continue;
      await this.provider[recorded.type].delete(recorded.id, recorded.outs);
      this.record(recorded, []);
    }
  }

  destroy(): Promise<void> {
    return this.up([]);
  }

  async refresh(): Promise<void> {
    this.provider = startProvider();
    for (const recorded of this.state.resources) {
      const { props } = await this.provider[recorded.type].read(recorded.id, recorded.outs);
      this.record(recorded, [{ ...recorded, outs: props }]);
    }
  }

  private async register(wanted: Resource, { isPreview, replace }: UpOptions): Promise<void> {
    const { name, type } = wanted;
    const recorded = this.state.resources.find((other) => other.name === name && !other.isReplaced);
    const old = name === replace ? undefined : recorded;
    const news = isPreview ? { ...wanted.inputs, [REVIEWING_PROPERTY]: true } : wanted.inputs;
    const lifecycle = this.provider[type];
    const { inputs, failures, advice } = await lifecycle.check(old?.inputs ?? {}, news);
    if (failures.length > 0)
      throw Object.assign(new Error(failures.map(({ reason }) => reason).join("\n")), { advice });
    if (old && !(await lifecycle.diff(old.id, old.outs, inputs)).changes && !old.hasInitErrors) {
      if (!isPreview) this.record(old, [{ ...old, inputs }]);
      return;
    }
    this.listener.beginOperation?.(name, old ? "update" : "create");
    if (isPreview) return;
    await (old ? this.update(old, inputs) : this.create({ name, type, inputs }, recorded));
  }

  private async create(resource: Resource, replaced: RecordedResource | undefined): Promise<void> {
    const creating = this.state.creating.filter(({ name }) => name !== resource.name);
    this.save({ creating: [...creating, resource] });
    const kept = replaced ? [{ ...replaced, isReplaced: true }] : [];
    try {
      const created = await this.provider[resource.type].create(resource.inputs);
      this.record(replaced, [...kept, { ...resource, ...created }]);
    } catch (error) {
      const partial = readPartialState(error);
      if (partial) this.record(replaced, [...kept, { ...resource, ...partial }]);
      throw error;
    } finally {
      this.save({ creating });
    }
  }

  private async update(old: RecordedResource, inputs: Properties): Promise<void> {
    this.save({ updating: { name: old.name, type: old.type, inputs } });
    try {
      const { outs } = await this.provider[old.type].update(old.id, old.outs, inputs);
      this.record(old, [{ ...old, inputs, outs, hasInitErrors: false }]);
    } catch (error) {
      const partial = readPartialState(error);
      // Pulumi keeps the old inputs of an update that has failed partially.
      if (partial) this.record(old, [{ ...old, ...partial }]);
      throw error;
    } finally {
      this.save({});
    }
  }

  /** Puts `entries` in the place of `old`, or at the end. */
  private record(old: RecordedResource | undefined, entries: readonly RecordedResource[]): void {
    const { resources } = this.state;
    this.save({
      resources: resources.toSpliced(old ? resources.indexOf(old) : resources.length, 1, ...entries),
    });
  }

  private save(change: Partial<StoredState>): void {
    this.state = { ...this.state, updating: undefined, ...change };
    this.listener.save(this.state);
  }
}

/** An error that carries an id and properties says that the resource exists, but is unfinished. */
function readPartialState(error: unknown) {
  const { id, properties } = error as { id?: string; properties?: Properties };
  return id === undefined || !properties ? undefined : { id, outs: properties, hasInitErrors: true };
}
