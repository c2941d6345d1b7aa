/**
 * Helpers for setup steps. Each step prints one line, with what it did and how long it took, or what it reused.
 *
 * Each step writes to a temporary name and renames it at the end. So a setup that is interrupted, or run twice at
 * once, never leaves anything half finished.
 */
import { spawn } from "node:child_process";
import {
  createWriteStream,
  existsSync,
  mkdirSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { basename, dirname, join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { getCacheDir, getLogDir } from "./paths.mjs";

const HEARTBEAT_MS = 20_000;
const LOCK_POLL_MS = 200;
const MAX_QUOTED_LOG_LINES = 4;
/** A diagnostic of GCC or Clang, or the shell's or make's report of a missing compiler. */
const COMPILER_ERROR = /:\d+: (fatal )?error: |: (not found|No such file or directory)$/;

/** A problem that only the user can fix. It is printed as one line, without a stack trace. */
export class SetupError extends Error {}

/**
 * Runs a step and prints the summary that `work` returns, with the elapsed time. If the summary begins with `reused: `,
 * no time is printed.
 */
export async function runSetupStep(title, work) {
  const startedAt = Date.now();
  const summary = await work();
  const took = summary.startsWith("reused: ") ? "" : `  (${formatDuration(Date.now() - startedAt)})`;
  logSetupLine(title, `${summary}${took}`);
}

export function logSetupLine(title, text) {
  console.log(`  ${title.padEnd(14)} ${text}`);
}

/** Makes the directory `target` with `fill(temporaryFolder)`. If two processes do this at once, the first result stays. */
export async function createDirectoryAtomically(target, fill) {
  mkdirSync(dirname(target), { recursive: true });
  const temporary = join(dirname(target), `.${basename(target)}.${process.pid}`);
  rmSync(temporary, { recursive: true, force: true });
  mkdirSync(temporary);
  try {
    await fill(temporary);
    if (!existsSync(target)) renameSync(temporary, target);
  } finally {
    rmSync(temporary, { recursive: true, force: true });
  }
}

/**
 * Runs a program with its output in a log file, and prints every 20 s that it still runs.
 * @param {{ title: string, cwd?: string, env?: NodeJS.ProcessEnv, timeoutMs?: number, remedy?: string }} options
 */
export async function runLogged(command, args, options) {
  if (process.env.PULUMI_ZOOKEEPER_LAB_ROOTLESS) {
    throw new SetupError(
      `${options.title}: a lab without root has no network to download from. Run this first, outside the lab: node ${process.argv.slice(1).join(" ")}`,
    );
  }
  mkdirSync(getLogDir(), { recursive: true });
  const log = join(getLogDir(), `${options.title.replace(/[^a-z0-9]+/gi, "-")}.log`);
  const sink = createWriteStream(log);
  const startedAt = Date.now();
  const heartbeat = setInterval(
    () => logSetupLine("…", `${options.title}: ${formatDuration(Date.now() - startedAt)} so far`),
    HEARTBEAT_MS,
  );
  try {
    const { code, signal } = await runToSink(command, args, options, sink);
    if (code === 0) return;
    const ended = signal ? `was stopped by ${signal}` : `ended with exit code ${code}`;
    const summary = [`${options.title}: ${command} ${ended}.`, options.remedy, `Log: ${log}`];
    throw new SetupError([summary.filter(Boolean).join(" "), ...quoteLog(log)].join("\n    "));
  } finally {
    clearInterval(heartbeat);
  }
}

/** Prefers a compiler's errors to the last lines, in which make, node-gyp and npm only report that a child has failed. */
function quoteLog(log) {
  const lines = readFileSync(log, "utf8").trim().split("\n");
  const errors = lines.filter((line) => COMPILER_ERROR.test(line));
  return errors.length > 0 ? errors.slice(0, MAX_QUOTED_LOG_LINES) : lines.slice(-MAX_QUOTED_LOG_LINES);
}

/** Resolves with how the program has ended, once all its output is written to `sink`. */
function runToSink(command, args, { cwd, env, timeoutMs }, sink) {
  return new Promise((resolve, reject) => {
    const child = spawn(command, args, {
      cwd,
      env: env ?? process.env,
      timeout: timeoutMs,
      killSignal: "SIGKILL",
      stdio: ["ignore", "pipe", "pipe"],
    });
    child.stdout.pipe(sink, { end: false });
    child.stderr.pipe(sink, { end: false });
    child.on("error", (cause) => reject(new SetupError(`${command} does not start: ${cause.message}`)));
    child.on("close", (code, signal) => sink.end(() => resolve({ code, signal })));
  });
}

/**
 * Holds the lock of one part of setup while `work` runs. Waits while another process holds the lock, and removes the
 * lock if its holder has died. Each part has its own lock, so that a lab can be booted while Pulumi is being built.
 */
export async function withSetupLock(part, work) {
  const lock = join(getCacheDir(), `.lock-${part}`);
  mkdirSync(getCacheDir(), { recursive: true });
  let isFirstWait = true;
  while (!tryCreateLockFile(lock)) {
    const holder = existsSync(lock) ? Number(readFileSync(lock, "utf8")) : 0;
    if (holder && !isProcessAlive(holder)) rmSync(lock, { force: true });
    else if (isFirstWait) console.log(`  waiting for the set-up of process ${holder} to end`);
    isFirstWait = false;
    await sleep(LOCK_POLL_MS);
  }
  const releaseLock = () => rmSync(lock, { force: true });
  process.once("exit", releaseLock);
  try {
    return await work();
  } finally {
    process.off("exit", releaseLock);
    releaseLock();
  }
}

/** Writes this process's id to the file. Returns false if the file already exists. */
function tryCreateLockFile(lock) {
  try {
    writeFileSync(lock, String(process.pid), { flag: "wx" });
    return true;
  } catch (error) {
    if (error.code === "EEXIST") return false;
    throw error;
  }
}

export function formatDuration(ms) {
  if (ms < 60_000) return `${(ms / 1000).toFixed(1)} s`;
  const seconds = Math.round(ms / 1000);
  return `${Math.floor(seconds / 60)} min ${seconds % 60} s`;
}

function isProcessAlive(pid) {
  try {
    process.kill(pid, 0);
    return true;
  } catch (error) {
    return error.code === "EPERM";
  }
}
