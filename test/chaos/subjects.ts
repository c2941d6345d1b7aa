/** All subjects, by name. */
import { labArguments } from "../lab/arguments";
import { METRIKA_XML, untilWritable } from "../lab/clickhouse";
import type { Lab, LabOptions } from "../lab/lab";
import { BRIDGE_ADDRESS } from "../lab/layout";
import { pegasusSubject } from "./pegasus";
import { addressesOf, type Subject } from "./subject";

/** The subjects of each scenario. `clickhouse` has the default strategy and version. Pegasus has one for each method. */
export const SUBJECTS_OF = {
  clickhouse: ["clickhouse"],
  live: ["clickhouse live"],
  snapshot: ["clickhouse snapshot"],
  forwarding: ["clickhouse forwarding"],
  tls: ["clickhouse tls"],
  "clickhouse-18.16": ["clickhouse 18.16"],
  pegasus: ["pegasus copy", "pegasus recover"],
} as const;

export type SubjectName = (typeof SUBJECTS_OF)[keyof typeof SUBJECTS_OF][number];

export function labOf(name: SubjectName): LabOptions {
  if (name === "clickhouse 18.16") return { scenario: "clickhouse", clickhouseVersion: "18.16" };
  if (name === "clickhouse tls") return { scenario: "clickhouse", security: "tls" };
  return { scenario: name.startsWith("clickhouse") ? "clickhouse" : "pegasus" };
}

export function subjectOf(lab: Lab, name: SubjectName): Subject {
  switch (name) {
    case "clickhouse":
    case "clickhouse 18.16":
      return clickhouseSubject(lab);
    case "clickhouse live":
    case "clickhouse tls":
      return clickhouseSubject(lab, { strategy: "live" });
    case "clickhouse snapshot":
      return clickhouseSubject(lab, { strategy: "snapshot" });
    case "clickhouse forwarding":
      return clickhouseSubject(lab, { forwardClientPort: true });
    case "pegasus copy":
      return pegasusSubject(lab, "copy");
    case "pegasus recover":
      return pegasusSubject(lab, "recover");
  }
}

function clickhouseSubject(lab: Lab, more: object = {}): Subject {
  return {
    lab,
    args: { ...labArguments(lab.inventory, { withLoad: true }), ...more },
    clients: [...addressesOf(lab.clickhouse), BRIDGE_ADDRESS],
    configs: lab.clickhouse.map(({ name }) => ({ host: name, path: METRIKA_XML })),
    intendedTexts: 2,
    movesAll: true,
    load: { inserts: 1, znodes: 5 },
    untilWell: () => untilWritable(lab.clickhouse),
  };
}
