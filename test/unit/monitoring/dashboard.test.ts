/** The dashboard's structure as Grafana reads it. Whether its queries have data is tested in test/contract. */
import type { Dashboard } from "@grafana/grafana-foundation-sdk/dashboard";
import shipped from "../../../core/monitoring/dashboard.json";
import { DASHBOARD_UID } from "../../../scripts/reference/dashboard/dashboard";
import { DASHBOARD_ROWS } from "../../../scripts/reference/dashboard/panels";

const json = shipped as unknown as Dashboard;
const panels = json.panels ?? [];
const charts = DASHBOARD_ROWS.flatMap((row) => row.charts);

test("the dashboard can be imported and provisioned: it has no id, a fixed uid and a variable data source", () => {
  expect(json.id ?? null).toBeNull();
  expect(json.uid).toBe(DASHBOARD_UID);
  expect(json.schemaVersion).toBeGreaterThan(35);
  expect(json.templating?.list?.map(({ name, type }) => [name, type])).toEqual([
    ["datasource", "datasource"],
    ["ensemble", "query"],
  ]);
});

test("every row and chart is present, with a query and a description of healthy values", () => {
  expect(panels.filter(({ type }) => type === "row").map(({ title }) => title)).toEqual(
    DASHBOARD_ROWS.map(({ title }) => title),
  );
  const drawn = panels.flatMap((panel) => (panel.type === "row" || !("targets" in panel) ? [] : [panel]));
  expect(drawn.map(({ title }) => title)).toEqual(charts.map(({ title }) => title));
  for (const panel of drawn) {
    expect(panel).toMatchObject({
      description: expect.stringMatching(/\.$/) as string,
      datasource: { type: "prometheus", uid: "${datasource}" },
      targets: [
        { expr: expect.stringMatching(/\w/) as string, refId: expect.stringMatching(/\w/) as string },
      ],
    });
  }
});

test("no two charts overlap, and every chart fits the page", () => {
  const cells = new Set<string>();
  for (const { gridPos, title } of panels) {
    if (!gridPos) throw new Error(`${title ?? "a panel"} has no place`);
    expect(gridPos.x + gridPos.w).toBeLessThanOrEqual(24);
    for (let x = gridPos.x; x < gridPos.x + gridPos.w; x++)
      for (let y = gridPos.y; y < gridPos.y + gridPos.h; y++) {
        expect(cells.has(`${x},${y}`)).toBe(false);
        cells.add(`${x},${y}`);
      }
  }
});

test("the migration row shows old left and new right", () => {
  const places = panels
    .filter(({ title }) => /, (old|new) side$/.test(title ?? ""))
    .map(({ title = "", gridPos }) => [title.slice(-8, -5), gridPos?.x]);
  expect(places).toEqual([
    ["old", 0],
    ["new", 12],
    ["old", 0],
    ["new", 12],
    ["old", 0],
    ["new", 12],
  ]);
});

test("the only annotation layer comes from Prometheus", () => {
  expect(json.annotations?.list).toMatchObject([
    { name: "comes into service", datasource: { type: "prometheus" } },
  ]);
});
