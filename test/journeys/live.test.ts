/** The default strategy: the target follows the source live if it can, in both directions, under load. */
import { ended } from "./harness/expect";
import { useStage, type StackConfig } from "./harness/stage";

const stage = useStage({ targetVersion: "3.9.4" });

function byDefault(active = "target"): void {
  const change = (config: StackConfig) => {
    delete config.options["strategy"];
    config["active"] = active;
  };
  stage.configure(change, { withLoad: true });
}

test("forward, and back by destroy: nothing acknowledged is missing", async () => {
  byDefault();
  const load = await stage.startLoad();
  await load.untilWriting();
  const there = ended(await stage.pulumi.up());
  expect(there).toMatch(/follow zk-old\d live until nothing is missing/);
  expect(there).toMatch(/\d+ transactions came out the same; \d+ sessions ended/);
  await stage.expectComplete("new");
  const { writePauseSeconds } = await stage.pulumi.outputs();
  console.log(`writes were paused, in seconds: ${JSON.stringify(writePauseSeconds)}`);

  const back = ended(await stage.pulumi.destroy());
  expect(back).toMatch(/follow zk-new\d live until nothing is missing/);
  await stage.expectComplete("old");
});

test("it moves by snapshot if a host has no firewall, and says so", async () => {
  byDefault();
  const load = await stage.startLoad();
  ended(await stage.pulumi.up());
  await load.untilWriting();
  await withoutFirewall("zk-old2");

  byDefault("source");
  const back = ended(await stage.pulumi.up());
  expect(back).toMatch(/cannot follow the old one live: moving by snapshot instead/);
  await stage.expectComplete("old");

  byDefault();
  expect(ended(await stage.pulumi.preview())).toMatch(
    /Warning +by snapshot, with a longer pause than live, because of zk-old2: /,
  );
});

async function withoutFirewall(host: string): Promise<void> {
  const script = `cd /usr/local/sbin
    for tool in nft iptables; do printf '#!/bin/sh\necho "not permitted" >&2\nexit 1\n' > $tool; chmod 755 $tool; done`;
  await stage.lab.host(host).exec(["sh", "-c", script]);
}
