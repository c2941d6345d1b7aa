/** Tests what a command shows while it has nothing to print. The streams are fakes. */
import { setActivity, showActivity } from "../../../cli/activity";
import { reportProgress } from "../../../core/engine/activity";

beforeEach(() => jest.useFakeTimers());
afterEach(() => jest.useRealTimers());

function startCommand(isTTY: boolean, isLogged = true) {
  const written: string[] = [];
  const createStream = () => ({
    isTTY,
    columns: 80,
    write: (text: unknown) => written.push(String(text)) > 0,
  });
  const stdout = createStream();
  showActivity({ stdout, stderr: createStream() }, { isLogged });
  setActivity("copying");
  return { written, stdout };
}

test("a log gets a line after five seconds of silence, unless a program reads it", () => {
  const commands = [startCommand(false), startCommand(false, false)];
  jest.advanceTimersByTime(5_000);
  expect(commands.map(({ written }) => written)).toEqual([["… copying (5 s so far)\n"], []]);
});

test("a command that merely stays alive logs nothing, until it has worked for five seconds again", () => {
  const { written } = startCommand(false);
  setActivity("replicating", { isIdle: true });
  jest.advanceTimersByTime(60_000);
  setActivity("copying");
  jest.advanceTimersByTime(5_000);
  expect(written).toEqual(["… copying (65 s so far)\n"]);
});

test("a terminal's line is erased before other output, and never overwrites a question", () => {
  const { written, stdout } = startCommand(true);
  jest.advanceTimersByTime(500);
  stdout.write("Accept it? ");
  jest.advanceTimersByTime(60_000);
  expect(written).toEqual([expect.stringContaining("copying"), "\r\x1b[K", "Accept it? "]);
});

test("synchronous work, during which no timer fires, is shown when it reports its progress", () => {
  const { written } = startCommand(false);
  jest.spyOn(performance, "now").mockReturnValue(5_000);
  reportProgress("3 of 5 MB");
  expect(written).toEqual(["… copying: 3 of 5 MB (5 s so far)\n"]);
});
