/**
 * Known vulnerabilities of ZooKeeper's releases, for the warning in a preview. As of December 2026, and not complete:
 * https://zookeeper.apache.org/security.html has them all.
 */
import { satisfies } from "semver";

const VULNERABILITIES = [
  // A peer can join a quorum that uses SASL without being authorized.
  { id: "CVE-2023-44981", affects: "<3.7.2 || >=3.8.0 <3.8.3 || 3.9.0" },
  // Persistent watches give away the paths of znodes without an ACL check.
  { id: "CVE-2024-23944", affects: ">=3.6.0 <3.8.4 || >=3.9.0 <3.9.2" },
  // The host name in a TLS certificate can be verified by reverse DNS.
  { id: "CVE-2026-24281", affects: ">=3.8.0 <3.8.6 || >=3.9.0 <3.9.5" },
];

/** The end-of-life releases. They get no more fixes, and newer advisories do not say whether they are affected. */
const END_OF_LIFE = "<3.8.0";

/** The first releases that have none of the listed vulnerabilities. */
const FIXED_IN = "3.8.6 and 3.9.5";

/** @returns undefined if the release has no known vulnerability */
export function formatVulnerabilityWarning(version: string): string | undefined {
  const ids = VULNERABILITIES.filter(({ affects }) => satisfies(version, affects)).map(({ id }) => id);
  if (ids.length === 0) return undefined;
  const age = satisfies(version, END_OF_LIFE) ? "is past its end of life, and " : "";
  return `${version} ${age}has ${ids.join(", ")}: fixed in ${FIXED_IN}`;
}
