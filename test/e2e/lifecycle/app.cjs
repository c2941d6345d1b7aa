/** Usage: `app.cjs CONNECT_STRING`. The consumer of a sequence. It keeps touching a file while ZooKeeper answers it. */
const { writeFileSync } = require("node:fs");
const ZooKeeper = require("zookeeper");

function connect() {
  const client = new ZooKeeper({ connect: process.argv[2], timeout: 30_000 });
  const recordAnswer = (code) => code === 0 && writeFileSync("/run/app.answered", "");
  const timer = setInterval(() => client.a_exists("/", false, recordAnswer), 200);
  const stop = () => {
    client.close();
    process.exit();
  };
  process.once("SIGTERM", stop);
  client.once("close", () => {
    clearInterval(timer);
    process.off("SIGTERM", stop);
    setImmediate(connect);
  });
  client.init({});
}

connect();
