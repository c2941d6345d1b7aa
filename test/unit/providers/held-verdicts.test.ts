import { HeldVerdicts } from "../../../providers/process/held-verdicts";

function showSummary() {
  const shown: string[] = [];
  const verdicts = new HeldVerdicts(({ text }) => shown.push(text));
  for (const text of ["DONE  the source is active", "removing the ensemble"]) verdicts.show({ text });
  return { shown, verdicts };
}

test("DONE is shown only when Pulumi has ended its work", () => {
  const { shown, verdicts } = showSummary();
  verdicts.release();
  expect(shown).toEqual(["removing the ensemble", "DONE  the source is active"]);
});

test("a run in which any resource fails never shows DONE", () => {
  const { shown, verdicts } = showSummary();
  verdicts.fail();
  verdicts.show({ text: "DONE  the ensemble is updated" });
  verdicts.release();
  expect(shown.slice(1)).toEqual(["Note  the source is active", "Note  the ensemble is updated"]);
});
