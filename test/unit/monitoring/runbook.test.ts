/** Tests that every alert links to an existing runbook section, and that every section belongs to an alert. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { toAlertRule } from "../../../core/monitoring/alert";
import { applyMonitoringDefaults } from "../../../core/monitoring/args";
import { buildAlertGroups } from "../../../core/monitoring/files";
import { TEST_ALERT_NAME } from "../../../core/monitoring/test-alert";
import { BOTH_SIDES } from "./args";

const text = readFileSync(join(__dirname, "../../../docs/guides/alerts.md"), "utf8");
const monitoring = applyMonitoringDefaults(BOTH_SIDES);
const alerts = Object.values(buildAlertGroups(monitoring)).flat();
const headings = [...text.matchAll(/^### (.+)$/gm)].map(([, heading = ""]) => heading);

test("every alert has its section, and every section its alert", () => {
  expect([...headings].sort()).toEqual([...alerts.map(({ name }) => name), TEST_ALERT_NAME].sort());
});

test("every alert's link ends in the anchor of its section", () => {
  for (const alert of alerts)
    expect(toAlertRule(alert, monitoring).annotations["runbook_url"]).toBe(
      `docs/guides/alerts.md#${toAnchor(alert.name)}`,
    );
});

test("every section says what to do", () => {
  for (const section of text.split(/^### /m).slice(1)) expect(section.split(/^## /m)[0]).toMatch(/^- /m);
});

/** The anchor of a heading, as GitHub and most renderers make it. */
function toAnchor(heading: string): string {
  return heading
    .toLowerCase()
    .replace(/[^\w\- ]/g, "")
    .replaceAll(" ", "-");
}

test("a login in the runbook's address is left out of the alerts", () => {
  const { runbook } = applyMonitoringDefaults({
    ...BOTH_SIDES,
    runbook: "https://ops:p@ss@wiki.example.com/a@b",
  });
  expect(runbook).toBe("https://wiki.example.com/a@b");
});
