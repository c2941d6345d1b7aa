/**
 * The Pulumi program of `stacks/prepare-hosts/`: installs Java on the hosts of the new ensemble. It reads a copy of the
 * migration's configuration. It is a stack of its own, because the migration's preview refuses hosts without Java.
 */
import { z } from "zod";
import { hostsSchema } from "../core/arguments/hosts";
import { installJava } from "./install-java";
import { refuseStaleBuild } from "./refuse-stale";
import { loadValidConfiguration } from "./stack-configuration";

refuseStaleBuild();

const { args } = loadValidConfiguration("pulumi-zookeeper");
const { target } = z.object({ target: z.object({ hosts: hostsSchema }) }).parse(args);

/** The version of each host's Java, by its short name. */
export const java = installJava(target.hosts);
