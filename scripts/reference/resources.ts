/**
 * Lists the package's resources with their outputs. `npm run reference` generates the reference page and the schema
 * for Pulumi's other languages from this list, and from the arguments in model.ts.
 */
import type { Shape } from "./model";

export interface Resource {
  readonly name: string;
  /** The description, as a phrase without a full stop. */
  readonly text: string;
  /** Name of the type in the model. */
  readonly argumentsType: string;
  readonly isComponent?: boolean;
  readonly outputs: Readonly<Record<string, Output>>;
}

export interface Output {
  readonly text: string;
  readonly shape: Shape;
  /** Whether the output is absent until a run has produced a value. */
  readonly isOptional?: boolean;
}

const text: Shape = { kind: "text" };
const texts: Shape = { kind: "list", of: text };
const report: Output = { text: "the page of the report of the last `up`", shape: text, isOptional: true };
const timeline: Output = {
  text: "the phases of the last run, each with its time",
  shape: { kind: "list", of: { kind: "object", name: "TimelineSpan" } },
};

const onDestroy = {
  text: "what destroy would do, in one line; export it, so that destroy's preview shows it",
  shape: text,
};

export const RESOURCES: readonly Resource[] = [
  {
    name: "ZooKeeperMigration",
    text: "a whole move: it installs the new ensemble unless that exists, moves the data, and repoints every consumer",
    argumentsType: "ZooKeeperMigration",
    isComponent: true,
    outputs: {
      connectString: { text: "the servers of the new ensemble, as clients dial them", shape: text },
      activeSide: { text: "the side with the current data: target or source", shape: text },
      rollbackPlan: { text: "what destroy would do, step by step", shape: texts },
      onDestroy,
      report,
    },
  },
  {
    name: "ZooKeeperEnsemble",
    text: "an ensemble that is installed, configured and run on your hosts",
    argumentsType: "Ensemble",
    outputs: {
      connectString: { text: "its servers, as clients dial them", shape: text },
      servers: {
        text: "its servers by their short names",
        shape: { kind: "map", of: { kind: "object", name: "EnsembleServer" } },
      },
      rollbackPlan: { text: "what destroy would do", shape: text },
      drift: { text: "how the hosts differed at the last `pulumi refresh`", shape: texts },
      timeline,
    },
  },
  {
    name: "ZkDataMigration",
    text: "the data of one ensemble, moved to another and back",
    argumentsType: "Migration",
    outputs: {
      connectString: { text: "the servers of the target, as clients dial them", shape: text },
      activeSide: { text: "the side with the current data: target or source", shape: text },
      rollbackPlan: { text: "what destroy would do, step by step", shape: texts },
      onDestroy,
      timeline,
      report,
    },
  },
  {
    name: "ConsumerRepoint",
    text: "a consumer that uses the migration's active side",
    argumentsType: "ConsumerRepoint",
    outputs: {
      rollbackPlan: { text: "what destroy would do", shape: text },
      writePauseSeconds: {
        text: "the longest time for which the consumer, or one of its servers, could not write, in seconds",
        shape: { kind: "number", isWhole: false },
        isOptional: true,
      },
      jobsStoppedSeconds: {
        text: "for how long the commands in `writers` kept the consumer's jobs stopped, in seconds",
        shape: { kind: "number", isWhole: false },
        isOptional: true,
      },
      timeline,
      report,
    },
  },
  {
    name: "ZooKeeperMonitoring",
    text: "Prometheus rules, a scrape configuration and a Grafana dashboard for an ensemble, or for both sides of a migration",
    argumentsType: "ZooKeeperMonitoring",
    outputs: {
      changed: { text: "the files on the Prometheus host that the last `up` changed", shape: texts },
    },
  },
];

/** Types that only outputs have. */
export const OUTPUT_TYPES: Readonly<Record<string, Readonly<Record<string, Output>>>> = {
  EnsembleServer: {
    id: { text: "its number in the ensemble", shape: { kind: "number", isWhole: true } },
    address: { text: "the address that clients dial", shape: text },
    clientPort: { text: "the port that clients dial", shape: { kind: "number", isWhole: true } },
  },
  TimelineSpan: {
    phase: { text: "the name of the phase", shape: text },
    from: { text: "when it began", shape: text },
    to: { text: "when it ended", shape: text },
    seconds: { text: "how long it took", shape: { kind: "number", isWhole: false } },
  },
};
