/** Tests that the records which earlier releases have left on an ensemble's hosts are still read whole. */
import { discoveredEnsembleSchema } from "../../../../core/zookeeper/discovery/discovered-values";
import { getIdRecordsPath, readIdRecords } from "../../../../core/zookeeper/server/id-records";
import { FakeHost } from "../../fake-host";

const ENSEMBLE_ID = "ensemble-0123456789ab";

test("the former members of 0.4.0, which have no revision, are older than any later record", async () => {
  const store = (name: string, records: object[]) => {
    const host = new FakeHost(name);
    host.files.set(getIdRecordsPath(ENSEMBLE_ID), Buffer.from(JSON.stringify(records)));
    return host;
  };
  const hosts = [
    store("zk1", [{ id: 4, address: "192.0.2.4", wasLost: false, revision: 1 }]),
    store("zk2", [
      { id: 4, address: "192.0.2.4", wasLost: true },
      { id: 5, address: "192.0.2.5", wasLost: true },
    ]),
  ];
  expect(await readIdRecords(hosts, ENSEMBLE_ID)).toEqual([
    { id: 4, address: "192.0.2.4", status: "reserved" },
    { id: 5, address: "192.0.2.5", status: "lost" },
  ]);
});

test("a switched-off setting that 0.3.0 has inherited stays, but cannot carry another line", () => {
  const inherited = { "quorum.auth.enableSasl": "false", sslQuorum: "false", maxClientCnxns: "60" };
  expect(discoveredEnsembleSchema.parse({ inherited })).toEqual({ inherited });
  const forged = { inherited: { sslQuorum: "false\nskipACL=yes" } };
  expect(discoveredEnsembleSchema.safeParse(forged).success).toBe(false);
});
