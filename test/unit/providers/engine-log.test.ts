import { createEngineLog } from "../../../providers/process/engine-log";

const mockReceived: string[] = [];
// A fake of the engine's client, which answers each call in the next turn of the event loop.
jest.mock("@pulumi/pulumi/proto/engine_grpc_pb", () => ({
  EngineClient: class {
    log(request: { getMessage(): string }, callback: () => void) {
      mockReceived.push(request.getMessage());
      setImmediate(callback);
    }
  },
}));

test("a flood of status lines loses only outdated ones, and no lasting line", async () => {
  const log = createEngineLog("127.0.0.1:1");
  const statusLines = Array.from({ length: 150 }, (_, index) => `${index + 1} of 150`);
  log.write({ text: "lasting" });
  for (const text of statusLines) log.write({ text, isTransient: true });
  await log.flushed();
  expect(mockReceived).toEqual(["lasting", ...statusLines.slice(-20)]);
});
