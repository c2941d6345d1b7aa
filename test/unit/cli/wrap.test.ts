import { wrapLines } from "../../../providers/process/wrap";

test("lines break between words, and stay in their column", () => {
  expect(
    wrapLines("WRITES PAUSE  about 4 s, whatever the data\nnothing was changed by this preview", 32).split(
      "\n",
    ),
  ).toEqual([
    "WRITES PAUSE  about 4 s,",
    "              whatever the data",
    "nothing was changed by this",
    "preview",
  ]);
});

test("a label may have three words", () => {
  expect(wrapLines("Left to up  loading the copied data", 30).split("\n")).toEqual([
    "Left to up  loading the copied",
    "            data",
  ]);
});

test("a path stays whole", () => {
  expect(wrapLines("Page  /a/very/long/path/to/the/plan.html", 20)).toBe(
    "Page  /a/very/long/path/to/the/plan.html",
  );
});

test.each([
  "`rm -rf '/data/zk data/version-2'/log.7fff* && mv '/it'\\''s `here`' /data/myid`,",
  "pulumi config set active source && pulumi config set --path options.acceptLoss 7f3a9c2e && pulumi up",
  "pulumi config rm --path options.acceptLoss",
])("a command stays on one line, so that it can be pasted: %s", (command) => {
  expect(wrapLines(`To go on, run ${command}`, 20).split("\n")).toEqual(["To go on, run", command]);
});

test("a backtick that is never closed does not keep the rest of the line together", () => {
  expect(wrapLines("found a ` in the host's name", 12).split("\n")).toEqual([
    "found a ` in",
    "the host's",
    "name",
  ]);
});
