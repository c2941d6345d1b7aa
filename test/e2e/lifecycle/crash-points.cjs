/**
 * Lets the lab driver interrupt the compiled product at the same crash points as the model. NODE_OPTIONS loads this file.
 *
 * At each point, the process writes the names of the latest journal entries to the file `CRASH_POINT_FILE`, and blocks
 * until the driver has removed that file. Once the driver has removed the directory too, it no longer stops.
 */
const { existsSync, renameSync, writeFileSync } = require("node:fs");
const { dirname, join } = require("node:path");

const file = process.env.CRASH_POINT_FILE;
const POLL_INTERVAL_MS = 2;

if (/dynamic-provider|pulumi-zookeeper(\.bundle)?\.js/.test(process.argv[1] ?? "")) {
  require("../harness/unbundled.cjs");
  const { RemoteJournal } = require(join(__dirname, "../../../dist/core/journal/remote-journal"));
  const { append } = RemoteJournal.prototype;
  let latest = ["start"];
  RemoteJournal.prototype.append = async function (entries, options) {
    waitForDriver(latest);
    await append.call(this, entries, options);
    latest = entries.map(({ event, step }) => (step === undefined ? event : `${event} ${step}`));
    waitForDriver(latest);
  };
}

function waitForDriver(names) {
  if (!existsSync(dirname(file))) return;
  writeFileSync(`${file}.new`, JSON.stringify(names));
  renameSync(`${file}.new`, file);
  while (existsSync(file)) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, POLL_INTERVAL_MS);
}
