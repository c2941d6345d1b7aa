/** Tests the text on the terminal's last line, which would scroll Pulumi's table if it wrapped. */
import { stripVTControlCharacters } from "node:util";
import { formatStatusLine } from "../../../providers/process/status-line";

const format = (activity: string, columns: number) =>
  stripVTControlCharacters(formatStatusLine({ seconds: 65.9, activity, isPaused: true }, columns));

test("the line has the time, the pause and the step, without the line breaks of a user's command", () => {
  expect(format("ck1  pause: a\nb", 80)).toBe(" WRITES PAUSED for 65 s  ck1  pause: a b");
});

test.each([10, 21, 80])("a long step is cut off before column %i", (columns) => {
  expect(format("step ".repeat(40), columns)).toHaveLength(columns - 1);
});
