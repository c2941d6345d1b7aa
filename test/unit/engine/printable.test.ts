/** Tests that text from a host cannot control a terminal or a log, at each place that prints. */
import { Console } from "node:console";
import { PassThrough } from "node:stream";
import { text as readText } from "node:stream/consumers";
import * as fc from "fast-check";
import { CommandFailed, formatProblems } from "../../../core/engine/errors";
import { escapeConsoleOutput, toPrintable } from "../../../core/engine/printable";
import { createTimedProgress } from "../../../core/migration/session/progress";
import { escapeShownProperties } from "../../../providers/lifecycle/state";
import { formatStatusLine } from "../../../providers/process/status-line";

test.each([
  ["an escape sequence", "\x1b[2Jgone", "\\u001b[2Jgone"],
  ["a C1 control", "\x9b2J", "\\u009b2J"],
  ["a carriage return", "failed\rDONE", "failed\\u000dDONE"],
  ["a bidirectional override", "/a\u202eb", "/a\\u202eb"],
  ["a line separator", "a\u2028b", "a\\u2028b"],
  ["an invisible tag", "a\u{e0041}", "a\\udb40\\udc41"],
  ["a colour directive", "/<{%fg 2%}>ok", "/<{\\u0025fg 2%}>ok"],
  ["a terminal's line ending", "a\r\nb", "a\nb"],
  ["ordinary text", "节点 → 100%\n\tnext", "节点 → 100%\n\tnext"],
])("%s", (_, text, printed) => {
  expect(toPrintable(text)).toBe(printed);
});

test("escaping twice changes nothing more, and JSON keeps its meaning", async () => {
  const unit = fc.constantFrom("<", "{", "%", "\\", "\r", "\n", "\x1b", "\x85", "\u202e", "\u{e0041}", "a");
  await fc.assert(
    fc.property(fc.string({ unit }), (text) => {
      expect(toPrintable(toPrintable(text))).toBe(toPrintable(text));
      expect(JSON.parse(toPrintable(JSON.stringify(text)))).toBe(text);
    }),
  );
});

test("the console escapes messages and stack traces", async () => {
  const stream = new PassThrough();
  const output = new Console(stream);
  escapeConsoleOutput(output);
  output.log("100%s \x1b[8m");
  output.error(new Error("\x1b[2J"));
  expect(await readText(stream.end())).toMatch(/^100%s \\u001b\[8m\nError: \\u001b\[2J\n/);
});

test("a host cannot add an event to the progress log", () => {
  const lines: string[] = [];
  createTimedProgress((line) => lines.push(line)).log("failed\x1b[8m\n01:02:03  WRITES RESUMED");
  expect(lines).toEqual([expect.stringMatching(/^[\d:]{8} {2}failed\\u001b\[8m\n {2}01:02:03 {2}WRITES/)]);
});

test("a host cannot begin a line of an error", () => {
  const forged = "no\nWrites are not paused.";
  const failure = new CommandFailed("zk1", "stop", { code: 1, output: forged });
  expect(failure.message).toContain("no\n  | Writes are not paused.");
  const problems = ["zk1", "zk2"].map((where) => ({
    code: "some-problem" as const,
    where,
    found: `${where} ${forged}`,
    expected: "yes",
    fix: "Fix it.",
  }));
  expect(formatProblems(problems).join("\n")).not.toMatch(/^Writes/m);
});

test("the status line stays one line", () => {
  const line = formatStatusLine({ seconds: 0, activity: "a\n\x1b[2J" }, 80);
  expect(line).toContain("a \\u001b[2J");
});

test("the outputs that Pulumi shows are escaped, and other properties are not", () => {
  const text = "/<{%x%}>";
  const escaped = toPrintable(text);
  expect(escapeShownProperties({ drift: [text], plan: { [text]: "1a" }, lostHosts: { text } })).toEqual({
    drift: [escaped],
    plan: { [escaped]: "1a" },
    lostHosts: { text },
  });
});
