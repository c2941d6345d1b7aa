/** Tests the text on the terminal's last line, which would scroll Pulumi's table if it wrapped. */
import { stripVTControlCharacters } from "node:util";
import { formatStatusLine } from "../../../providers/process/status-line";

const format = (activity: string, columns: number) =>
  stripVTControlCharacters(
    formatStatusLine({ seconds: 99, activity, pauses: [{ who: "", seconds: 65.9 }] }, columns),
  );

test("the line has the time, the pause and the step, without the line breaks of a user's command", () => {
  expect(format("ck1  pause: a\nb", 80)).toBe(" WRITES PAUSED for 65 s  ck1  pause: a b");
});

test.each([10, 21, 80])("a long step is cut off before column %i", (columns) => {
  expect(format("step ".repeat(40), columns)).toHaveLength(columns - 1);
});

test("stopped jobs and a service that cannot write each have their name and their time", () => {
  const pauses = [
    { who: "jobs of ck", seconds: 21.5 },
    { who: "ZooKeeper, ck", seconds: 1 },
  ];
  expect(stripVTControlCharacters(formatStatusLine({ seconds: 99, activity: "commit", pauses }, 80))).toBe(
    " WRITES PAUSED for 21 s: jobs of ck; for 1 s: ZooKeeper, ck  commit",
  );
});
