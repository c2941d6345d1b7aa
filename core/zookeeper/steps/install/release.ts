/** Where a release is on a host: its archive until it is unpacked, then its folder. */
import type { Host } from "../../../host/contract";
import type { EnsembleArgs } from "../../config/args";

export function archiveOf({ installDir, version }: EnsembleArgs): string {
  return `${installDir}/.apache-zookeeper-${version}-bin.tar.gz`;
}

/** @param home folder that holds bin/, conf/ and lib/ */
export async function isUnpacked(host: Host, home: string): Promise<boolean> {
  return (await host.run(["test", "-x", `${home}/bin/zkServer.sh`], { accept: [0, 1] })).code === 0;
}
