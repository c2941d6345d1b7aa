/** When a move is undone, we let the clients in again, but never to a server that still has a copy and runs. */
import type { Step } from "../../../../core/engine/step";
import { removeRulesScript } from "../../../../core/host/firewall";
import { closePort, closePortStep, holdClientsStep } from "../../../../core/zookeeper/steps/fence/close-port";
import { fakeSockets } from "../../sockets";
import { fakeEmptyFirewall } from "../../firewall";
import { contextOf, FakeRuntime } from "../../runtime";
import { ensemble } from "../samples";
import { ensembleOf } from "../../../../core/zookeeper/server/ensemble-of";
import { fakeDataDirectory } from "../../data-files";

const side = ensembleOf("target", ensemble());
const server = side.servers[0]!;

/** Whether clients are let in. */
async function letsIn(step: Step, listener?: number): Promise<boolean> {
  const runtime = new FakeRuntime([server.name]).having({ ensemble: () => side });
  const host = fakeDataDirectory(fakeEmptyFirewall(runtime.host(server.name)));
  fakeSockets(host, { listener });
  await closePort.handler.undo?.(contextOf(step, runtime));
  return host.callsTo(removeRulesScript).length > 0;
}

test("the server was stopped", async () => {
  await expect(letsIn(closePortStep(server))).resolves.toBe(true);
});

test("the server could not be stopped: they stay out", async () => {
  await expect(letsIn(closePortStep(server), 7)).rejects.toThrow(
    `${server.name}: ZooKeeper still runs there, so no client is let in. Stop it.`,
  );
});

test("clients that wait at servers which go on are let go, no matter who listens", async () => {
  await expect(letsIn(holdClientsStep(server), 7)).resolves.toBe(true);
});
