/** Runs SeaweedFS on loopback, as an S3 backend for Pulumi. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { closeSync, mkdtempSync, openSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { LAB_NUMBER } from "../../lab/layout";
import { pollUntil } from "../../lab/wait";
import { ensureCondaPackage } from "./conda-packages";

const HOST = "127.0.0.1";
const GRPC_PORT_OFFSET = 10_000;
/** Keeps the gRPC ports below the ephemeral range too. */
const FIRST_PORT = 19_300 + 10 * LAB_NUMBER;
const PORTS = { master: FIRST_PORT, volume: FIRST_PORT + 1, filer: FIRST_PORT + 2, s3: FIRST_PORT + 3 };
const BUCKET = "pulumi-state";
/** SeaweedFS takes its only account from the same variables as its clients. */
const CREDENTIALS = { AWS_ACCESS_KEY_ID: "lab", AWS_SECRET_ACCESS_KEY: "lab-secret" };

export interface S3Server {
  /** The variables that point the Pulumi CLI at an empty bucket. */
  readonly backendEnv: Readonly<Record<string, string>>;
  stop(): Promise<void>;
}

export async function startS3Server(): Promise<S3Server> {
  const weed = join(await ensureCondaPackage("seaweedfs"), "bin/weed");
  const directory = mkdtempSync(join(tmpdir(), "s3-"));
  const logPath = join(directory, "weed.log");
  const log = openSync(logPath, "w");
  const args = [
    "server",
    "-s3",
    `-dir=${directory}`,
    `-ip=${HOST}`,
    ...Object.entries(PORTS).map(([service, port]) => `-${service}.port=${port}`),
    "-s3.port.iceberg=0",
    `-filer.localSocket=${directory}/filer.sock`,
    `-s3.localSocket=${directory}/s3.sock`,
    // The default of 30 GB leaves no room for a volume on a small disk.
    "-master.volumeSizeLimitMB=16",
    "-volume.max=32",
  ];
  const server = spawn(weed, args, { cwd: directory, env: CREDENTIALS, stdio: ["ignore", log, log] });
  closeSync(log);
  const exited = once(server, "exit");
  const stop = async () => {
    server.kill("SIGKILL");
    await exited;
    rmSync(directory, { recursive: true });
    // No option moves these sockets.
    for (const [service, port] of Object.entries(PORTS))
      rmSync(`/tmp/seaweedfs-${service}-grpc-${port + GRPC_PORT_OFFSET}.sock`, { force: true });
  };
  try {
    await pollUntil("SeaweedFS has a bucket", createBucket);
  } catch (error) {
    const output = readFileSync(logPath, "utf8");
    await stop();
    throw new Error(`SeaweedFS did not start:\n${output}`, { cause: error });
  }
  const url = `s3://${BUCKET}?endpoint=http://${HOST}:${PORTS.s3}&s3ForcePathStyle=true&region=us-east-1`;
  return { backendEnv: { ...CREDENTIALS, PULUMI_BACKEND_URL: url }, stop };
}

/** Creates the bucket as a directory of the filer, which needs no signed request. Throws until the S3 port answers. */
async function createBucket(): Promise<string | undefined> {
  await fetch(`http://${HOST}:${PORTS.s3}/status`);
  const response = await fetch(`http://${HOST}:${PORTS.filer}/buckets/${BUCKET}/`, { method: "POST" });
  return response.ok ? undefined : response.text();
}
