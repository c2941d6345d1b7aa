/** Tests that a dump never replaces an earlier dump, which may be the only copy of znodes that were overwritten. */
import { FakeRuntime } from "../../runtime";
import { saveDump } from "../../../../core/zookeeper/steps/tree/save-dump";
import type { FakeHost } from "../../fake-host";

/** Extends a fake host with file existence checks and streamed writes. */
function addStreamWrites(host: FakeHost): FakeHost {
  return Object.assign(host, {
    run: async ([, , path]: readonly string[]) => ({
      code: host.files.has(String(path)) ? 0 : 1,
      stdout: "",
      stderr: "",
    }),
    writeStream: async (path: string, content: AsyncIterable<Buffer>) =>
      host.writeFile(path, Buffer.concat(await Array.fromAsync(content))),
  });
}

async function* streamText(text: string): AsyncGenerator<Buffer> {
  yield Buffer.from(text);
}

test("each dump gets a unique name, which is returned", async () => {
  const runtime = new FakeRuntime(["zk-old1"]);
  const host = addStreamWrites(runtime.host("zk-old1"));
  const texts = ["the user's", "left by the first try", "by the second"];
  const kept: string[] = [];
  const file = { host, name: "set-aside-run-1" };
  for (const text of texts) kept.push((await saveDump(runtime, file, streamText(text))).path);
  expect(kept.map((path) => path.replace(/^.*\//, ""))).toEqual([
    "set-aside-run-1.dump.gz",
    "set-aside-run-1-2.dump.gz",
    "set-aside-run-1-3.dump.gz",
  ]);
  expect(kept.map((path) => host.files.get(path)?.toString())).toEqual(texts);
});
