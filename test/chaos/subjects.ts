/** The systems that the chaos explorer can migrate (its subjects), by name. */
import { buildLabArguments } from "../lab/arguments";
import { METRIKA_XML, waitForWritableTables } from "../lab/clickhouse";
import type { Lab, LabOptions } from "../lab/lab";
import { BRIDGE_ADDRESS } from "../lab/layout";
import { createPegasusSubject } from "./pegasus";
import { listAddresses, type Subject } from "./subject";

/** The subjects of each scenario. `clickhouse` has the default options and version. Pegasus has one for each method. */
export const SCENARIO_SUBJECTS = {
  clickhouse: ["clickhouse"],
  snapshot: ["clickhouse snapshot"],
  unforwarded: ["clickhouse unforwarded"],
  tls: ["clickhouse tls"],
  "clickhouse-18.16": ["clickhouse 18.16"],
  pegasus: ["pegasus copy", "pegasus recover"],
} as const;

export type SubjectName = (typeof SCENARIO_SUBJECTS)[keyof typeof SCENARIO_SUBJECTS][number];

export function getLabOptions(name: SubjectName): LabOptions {
  if (name === "clickhouse 18.16") return { scenario: "clickhouse", clickhouseVersion: "18.16" };
  if (name === "clickhouse tls") return { scenario: "clickhouse", security: "tls" };
  return { scenario: name.startsWith("clickhouse") ? "clickhouse" : "pegasus" };
}

export function createSubject(lab: Lab, name: SubjectName): Subject {
  switch (name) {
    case "clickhouse":
    case "clickhouse 18.16":
      return createClickHouseSubject(lab, { forwards: true });
    case "clickhouse tls":
      // The new servers' certificates do not name the old hosts, so `auto` cannot forward.
      return createClickHouseSubject(lab, { forwards: false, options: { strategy: "live" } });
    case "clickhouse snapshot":
      return createClickHouseSubject(lab, { forwards: false, options: { strategy: "snapshot" } });
    case "clickhouse unforwarded":
      return createClickHouseSubject(lab, { forwards: false, options: { forwardClientPort: false } });
    case "pegasus copy":
      return createPegasusSubject(lab, "copy");
    case "pegasus recover":
      return createPegasusSubject(lab, "recover");
  }
}

function createClickHouseSubject(
  lab: Lab,
  { forwards, options }: { forwards: boolean; options?: object },
): Subject {
  return {
    lab,
    args: { ...buildLabArguments(lab.inventory, { withLoad: true }), ...options },
    clients: [...listAddresses(lab.clickhouse), BRIDGE_ADDRESS],
    configs: lab.clickhouse.map(({ name }) => ({ host: name, path: METRIKA_XML })),
    intendedTexts: 2,
    movesAll: true,
    forwards,
    load: { inserts: 1, znodes: 5 },
    waitUntilConsumersHealthy: () => waitForWritableTables(lab.clickhouse),
  };
}
