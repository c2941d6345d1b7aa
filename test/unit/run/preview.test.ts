import { migration, OLD, preview, runs } from "./fake-migration";

test("a healthy source is accepted, and one with an unknown client is refused", async () => {
  expect(await preview(migration())).toBe("accepted");
  runs(OLD, "serving", { client: true });
  expect(await preview(migration())).toContain("10.0.0.99");
});
