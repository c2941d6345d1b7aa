/** What differs for a lab without root, which runs in the user namespace of scripts/setup/user-namespace.mjs. */
import { spawn } from "node:child_process";
import { LAB_NUMBER } from "./layout";
import { listAllPids, readTextOrEmpty } from "./processes";

export const IS_ROOTLESS = process.env.PULUMI_ZOOKEEPER_LAB_ROOTLESS !== undefined;
/** Whether the namespace has no id but 0, so that every account on the hosts is an alias of root. */
export const HAS_SINGLE_ID = process.env.PULUMI_ZOOKEEPER_LAB_ROOTLESS === "single-id";

/** The whole environment of the keeper, by which later commands find it. */
const KEEPER_ENVIRONMENT = `PULUMI_ZOOKEEPER_LAB_KEEPER=${LAB_NUMBER}`;

/** Starts an idle process that keeps the namespace, and with it the bridge, alive after this command has exited. */
export function startNamespaceKeeper(): void {
  if (!IS_ROOTLESS) return;
  spawn("env", ["-i", KEEPER_ENVIRONMENT, "sleep", "infinity"], {
    cwd: "/",
    detached: true,
    stdio: "ignore",
  }).unref();
}

/** Lists only keepers of this namespace, because the environment of a process outside it is not readable. */
export function listNamespaceKeepers(): number[] {
  if (!IS_ROOTLESS) return [];
  return listAllPids().filter((pid) => readTextOrEmpty(`/proc/${pid}/environ`) === `${KEEPER_ENVIRONMENT}\0`);
}
