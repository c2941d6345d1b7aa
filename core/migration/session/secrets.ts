/** Collects the texts that must not appear in journals, progress, errors and reports. The schemas decide what is secret. */
import { isUtf8 } from "node:buffer";
import { listHostNames } from "../../arguments/hosts";
import { Refusal } from "../../engine/errors";
import { collectSecrets, listPrintedForms } from "../../report/conceal";
import { ensembleSchema, type WrittenEnsemble } from "../../zookeeper/config/args";
import { listFilesForHost, type SecurityFile } from "../../zookeeper/config/security-files";
import { isManaged } from "../../zookeeper/config/target";
import { formatDigestLogins, migrationFieldsSchema, type MigrationArgs } from "../inputs/args";

export function collectMigrationSecrets(args: MigrationArgs): string[] {
  const digestPasswords = (formatDigestLogins(args)?.split("\n") ?? []).map((digest) =>
    digest.replace(/^[^:]*:/, ""),
  );
  return [
    ...collectSecrets(migrationFieldsSchema, args),
    ...digestPasswords.flatMap(listPrintedForms),
    ...[args.source, args.target].flatMap((side) => (isManaged(side) ? collectFileSecrets(side) : [])),
  ];
}

export function collectEnsembleSecrets(args: WrittenEnsemble): string[] {
  return [...collectSecrets(ensembleSchema, args), ...collectFileSecrets(args)];
}

/** The value of `password="…"` or `user_NAME="…"` in a JAAS file, which a command may print without its line. */
const JAAS_PASSWORD = /\b(?:password|user_[^\s=]+)\s*=\s*(?:"((?:[^"\\]|\\.)*)"|([^\s;]+))/g;

/**
 * Returns the text of each security file and the JAAS passwords in it. The decoded text is masked, because that is what
 * a command on a host would print.
 */
function collectFileSecrets({ files, hosts }: WrittenEnsemble): string[] {
  const texts = new Set(
    listHostNames(hosts).flatMap((host) => listFilesForHost(files, host).flatMap(readText)),
  );
  return [...texts].flatMap((text) => {
    const passwords = [...text.matchAll(JAAS_PASSWORD)].map(([, quoted, bare]) => quoted ?? bare ?? "");
    return [text, ...passwords].flatMap(listPrintedForms);
  });
}

/** Returns nothing for a binary file, or for a local file that is gone: a rollback must work without it. */
function readText(file: SecurityFile): string[] {
  try {
    const content = file.read();
    return isUtf8(content) ? [content.toString("utf8")] : [];
  } catch (error) {
    if (error instanceof Refusal) return [];
    throw error;
  }
}
