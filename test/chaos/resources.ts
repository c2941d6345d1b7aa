/**
 * Runs `pulumi up` and `pulumi destroy` without Pulumi. It calls the methods of the three resources in the same order
 * and with the same inputs as the engine, and writes the state when the engine does.
 *
 * So a killed run leaves the same state as a killed CLI. If a resource's create did not return, the resource is not in
 * the state, and destroy does not know about it.
 */
import { existsSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import { ensembleLifecycle } from "../../core/resources/ensemble";
import type { Lifecycle, Properties } from "../../core/resources/lifecycle";
import { migrationLifecycle } from "../../core/resources/migration";
import { repointLifecycle } from "../../core/resources/repoint";
import type { Arguments } from "../lab/arguments";

interface RecordedResource {
  readonly name: string;
  readonly id: string;
  readonly inputs: Properties;
  readonly outs: Properties;
}

/** Part of the warning that Pulumi prints for a resource whose creation was interrupted. */
export const INTERRUPTED_CREATE = "interrupted while creating";

interface Resource {
  readonly name: string;
  readonly lifecycle: Lifecycle;
  readonly inputs: Properties;
}

interface StoredState {
  readonly resources: readonly RecordedResource[];
  /** Names of resources whose create was called but has not returned. The engine does not know the result. */
  readonly creating: readonly string[];
}

/** The state file of one stack. */
export class StackState {
  private stored: StoredState;

  constructor(private readonly file: string) {
    const text = existsSync(file) ? readFileSync(file, "utf8") : '{"resources":[],"creating":[]}';
    this.stored = JSON.parse(text) as StoredState;
  }

  async up(args: Arguments): Promise<void> {
    for (const resource of buildStackResources(args)) await this.createOrUpdate(resource);
  }

  /**
   * Deletes the recorded resources in reverse order. Like Pulumi, only warns about a resource whose creation was
   * interrupted.
   */
  async destroy(): Promise<void> {
    for (const name of this.stored.creating) console.log(`${name}, ${INTERRUPTED_CREATE}`);
    for (const { name, id, outs } of [...this.stored.resources].reverse()) {
      await getLifecycle(name).delete(id, outs);
      this.saveState({ resources: this.stored.resources.filter((recorded) => recorded.name !== name) });
    }
  }

  private async createOrUpdate({ name, lifecycle, inputs: news }: Resource): Promise<void> {
    const before = this.stored.resources.find((recorded) => recorded.name === name);
    const { inputs, failures } = await lifecycle.check(before?.inputs ?? {}, news);
    if (failures.length > 0) throw new Error(failures.map(({ reason }) => reason).join("\n"));
    const recordResource = (id: string, outs: Properties) =>
      this.saveState({
        resources: [
          ...this.stored.resources.filter((recorded) => recorded.name !== name),
          { name, id, inputs, outs },
        ],
        creating: this.stored.creating.filter((pending) => pending !== name),
      });
    try {
      if (!before) {
        this.saveState({ creating: [...new Set([...this.stored.creating, name])] });
        const { id, outs } = await lifecycle.create(inputs);
        recordResource(id, outs);
      } else if ((await lifecycle.diff(before.id, before.outs, inputs)).changes) {
        recordResource(before.id, (await lifecycle.update(before.id, before.outs, inputs)).outs);
      }
    } catch (error) {
      // Like Pulumi, record the resource if the error carries its id and properties: it exists, but is unfinished.
      const { id, properties } = error as { id?: string; properties?: Properties };
      if (id !== undefined && properties !== undefined) recordResource(id, properties);
      throw error;
    }
  }

  private saveState(change: Partial<StoredState>): void {
    this.stored = { ...this.stored, ...change };
    writeFileSync(`${this.file}.new`, JSON.stringify(this.stored));
    renameSync(`${this.file}.new`, this.file);
  }
}

function buildStackResources(args: Arguments): Resource[] {
  const consumers = Object.entries(args.consumers).map(([name, consumer]) => ({ name, ...consumer }));
  const target = { inheritFrom: { hosts: args.source.hosts }, ...args.target };
  const move = { ...args, target, consumers };
  return [
    { name: "ensemble", lifecycle: ensembleLifecycle, inputs: target },
    { name: "data", lifecycle: migrationLifecycle, inputs: move },
    ...consumers.map((consumer) => ({
      name: `consumer ${consumer.name}`,
      lifecycle: repointLifecycle,
      inputs: { consumer, migration: move },
    })),
  ];
}

function getLifecycle(name: string): Lifecycle {
  return name === "ensemble" ? ensembleLifecycle : name === "data" ? migrationLifecycle : repointLifecycle;
}
