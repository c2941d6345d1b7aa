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
