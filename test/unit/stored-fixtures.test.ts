/** Checks the recordings in test/fixtures/stored/ themselves: that they load, and that the recorder has left out what is private. */
import { listFixtures, loadFixture } from "../fixtures/stored";

const PRIVATE_KEY = /BEGIN [A-Z ]*PRIVATE KEY/;
const LOCAL_PATH = /\/\.cache\/|\/tmp\/record-|pulumi-zookeeper-lab\//;

test.each(listFixtures())("$version/$state has whole journals, and no key or local path", (name) => {
  const fixture = loadFixture(name);
  const journals = Object.values(fixture.hosts)
    .flatMap(({ files }) => Object.entries(files))
    .filter(([path]) => path.endsWith("/journal.jsonl"));
  expect(journals).not.toEqual([]);
  expect(journals.filter(([, text]) => !text.endsWith("}\n")).map(([path]) => path)).toEqual([]);
  expect(fixture.stackExport.deployment.pending_operations !== undefined).toBe(name.state === "killed");

  const text = JSON.stringify(fixture);
  expect([PRIVATE_KEY.exec(text)?.[0], LOCAL_PATH.exec(text)?.[0]]).toEqual([undefined, undefined]);
});
