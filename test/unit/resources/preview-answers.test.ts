import { mkdtempDisposableSync, readdirSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { acceptInputs, type Lifecycle, type Properties } from "../../../providers/lifecycle/lifecycle";
import { openAnswerFile, PreviewAnswers } from "../../../providers/lifecycle/preview-answers";
import { createAnswerStore } from "./fake-command";

const INPUTS = { active: "target" };

beforeEach(() => jest.useFakeTimers());
afterEach(() => jest.useRealTimers());

/** Runs a preview, waits at the prompt, and starts the update's process. The fake resource numbers its checks. */
async function previewAndConfirm(waitMs: number) {
  let checks = 0;
  const resource = {
    check: jest.fn(async (_olds: Properties, news: Properties) =>
      acceptInputs(news, { plan: ++checks, __reviewed: { steps: `${checks}` } }),
    ),
    diff: jest.fn(async () => ({ changes: false })),
    create: jest.fn(),
    update: jest.fn(),
  };
  const store = createAnswerStore();
  const preview = new PreviewAnswers(store).attachTo(resource as unknown as Lifecycle);
  await preview.check({}, { ...INPUTS, reviewing: true });
  await preview.diff("id", {}, INPUTS);
  jest.advanceTimersByTime(waitMs);
  return { resource, update: new PreviewAnswers(store).attachTo(resource as unknown as Lifecycle) };
}

test("an update that follows its preview at once asks no host again", async () => {
  const { resource, update } = await previewAndConfirm(1_000);
  expect((await update.check({}, INPUTS)).inputs).toEqual({ ...INPUTS, plan: 1, __reviewed: { steps: "1" } });
  expect(await update.diff("id", {}, INPUTS)).toEqual({ changes: false });
  expect([resource.check.mock.calls.length, resource.diff.mock.calls.length]).toEqual([1, 1]);
});

test("after a long wait at the prompt it checks again, and is still bound to what the preview has shown", async () => {
  const { resource, update } = await previewAndConfirm(61_000);
  expect((await update.check({}, INPUTS)).inputs).toMatchObject({ plan: 2, __reviewed: { steps: "1" } });
  await update.diff("id", {}, INPUTS);
  expect(resource.diff).toHaveBeenCalledTimes(2);
});

test("other arguments and another state are checked again", async () => {
  const { update } = await previewAndConfirm(0);
  expect((await update.check({}, { active: "source" })).inputs).toMatchObject({ plan: 2 });
  expect((await update.check(INPUTS, INPUTS)).inputs).toMatchObject({ plan: 3 });
});

test("an installation outdates only `diff`, and any other change outdates the checks too", async () => {
  const { resource, update } = await previewAndConfirm(0);
  await update.check({}, INPUTS);
  await update.create({});
  await update.diff("id", {}, INPUTS);
  expect(resource.diff).toHaveBeenCalledTimes(2);
  expect((await update.check({}, INPUTS)).inputs).toMatchObject({ plan: 1 });
  await update.update("id", {}, {});
  expect((await update.check({}, INPUTS)).inputs).toMatchObject({ plan: 2, __reviewed: { steps: "1" } });
});

test("an ensemble that has left its problems to its migration is checked again", async () => {
  const installProblems = [{ code: "plan-changed", where: "zk1", message: "no Java", fix: "" }] as const;
  const check = jest.fn(async (_olds: Properties, news: Properties) =>
    acceptInputs(news, { installProblems }),
  );
  const store = createAnswerStore();
  const start = () => new PreviewAnswers(store).attachTo({ check } as unknown as Lifecycle);
  await start().check({}, { ...INPUTS, reviewing: true, installProblems: [] });
  await start().check({}, INPUTS);
  expect(check).toHaveBeenCalledTimes(2);
});

describe("the file", () => {
  const answers = { savedAt: 1, checks: {}, unchanged: ["call"] };
  const open = (directory: string, command: string, pid = 7) =>
    openAnswerFile({ pid, argv: command.split(" ") }, directory);

  test("is private, belongs to one command, and is used once", () => {
    using directory = mkdtempDisposableSync(join(tmpdir(), "answers-"));
    open(directory.path, "pulumi up").save(answers);
    expect(
      readdirSync(directory.path).map((name) => statSync(join(directory.path, name)).mode & 0o777),
    ).toEqual([0o600]);
    expect(open(directory.path, "pulumi up", 8).take()).toBeUndefined();
    expect(open(directory.path, "pulumi up").take()).toEqual(answers);
    expect(readdirSync(directory.path)).toEqual([]);
  });

  test.each(["pulumi preview", "pulumi up --plan plan.json", "pulumi up -yf"])(
    "is not used by %s",
    (command) => {
      using directory = mkdtempDisposableSync(join(tmpdir(), "answers-"));
      open(directory.path, "pulumi up").save(answers);
      expect(open(directory.path, command).take()).toBeUndefined();
    },
  );

  test("of another user is not believed", () => {
    using directory = mkdtempDisposableSync(join(tmpdir(), "answers-"));
    open(directory.path, "pulumi up").save(answers);
    const otherUid = process.getuid!() + 1;
    jest.spyOn(process, "getuid").mockReturnValueOnce(otherUid);
    expect(open(directory.path, "pulumi up").take()).toBeUndefined();
  });
});
