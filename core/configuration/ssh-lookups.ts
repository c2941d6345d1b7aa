import { createSshConfigLookup, type SshConfigLookup } from "./openssh";

/**
 * Keeps one lookup of OpenSSH's settings for each configuration file. A lookup caches its answers, because asking OpenSSH blocks the
 * process, possibly while writes are paused.
 */
export class SshLookups {
  private readonly byConfigFile = new Map<string | undefined, SshConfigLookup>();

  /** Without `configFile`, the lookup reads OpenSSH's usual files. */
  get(configFile?: string): SshConfigLookup {
    return this.byConfigFile.getOrInsertComputed(configFile, createSshConfigLookup);
  }
}
