/**
 * Compares the configuration that a ClickHouse server has loaded with the files that would be edited. All nodes of an
 * ensemble that names the source must come from a single element in a single file. Otherwise the edit would miss some
 * nodes, or have no effect. Pure.
 */
import { EditError } from "../../editors/errors";
import { defineProblem, Refusal, type Problem } from "../../engine/errors";
import { formatNodes, toServerAddresses, writeNodes, type ConfigLocation, type Node } from "./config-file";
import type { Configuration, ParsedFile } from "./configuration";
import { toElementPath, toEnsembleName } from "./loaded-config";
import type { Preflight } from "./observe";

export interface ConfiguredServer {
  readonly name: string;
  readonly configuration: Configuration;
}

/**
 * Finds the problems that prevent writing the nodes. Applies to migrations and rollbacks, whatever the server's health.
 */
export function checkFilesEditable({ name, configuration }: ConfiguredServer): Problem[] {
  return configuration.edited.flatMap(({ path, content, elements }) => {
    if (!content) return [missingFileProblem(`${name}:${path}`)];
    return elements.flatMap((element) => checkNodesWritable(name, content, { path, element }));
  });
}

/** Explains why none of a server's files names an ensemble of the migration. */
export function nodesNotFoundProblem(
  { name, configuration: { loaded, files } }: ConfiguredServer,
  side: string,
): Problem {
  if (!loaded) {
    return {
      code: "clickhouse-nodes-not-found",
      where: name,
      message:
        "the file with the ZooKeeper nodes cannot be found. " +
        `ClickHouse does not report its configuration, and there is no server of the ${side} in ` +
        `${files.map(({ path }) => path).join(", ")}.`,
      fix: "Start ClickHouse, which needs no ZooKeeper to start. Then run the same command again.",
    };
  }
  const used = formatNodes([...loaded.ensembles.values()].flat());
  return {
    code: "clickhouse-uses-other-ensemble",
    where: name,
    message:
      used === ""
        ? `ClickHouse uses no ZooKeeper. Every replica must use the ${side}.`
        : `ClickHouse uses ${used}, which is not a server of the ${side}.`,
    fix: `Take it out of the consumer's hosts, or correct the ${side}'s hosts. ${ADDRESS_ADVICE}`,
  };
}

const ADDRESS_ADVICE = "If it is the same server, set its address to the one that ClickHouse uses.";

/** Every file must parse, because a reload is all-or-nothing and a server does not start with a broken file. */
export function checkFilesLoadable(
  { name, configuration }: ConfiguredServer,
  { unloaded }: Preflight,
): Problem[] {
  if (!configuration.loaded) return [];
  const isEdited = ({ path }: ParsedFile) => configuration.edited.some((file) => file.path === path);
  return [...configuration.files.filter((file) => !isEdited(file)), ...unloaded].flatMap(
    ({ path, content, error }) => {
      const where = `${name}:${path}`;
      if (!content) return [missingFileProblem(where)];
      return error
        ? [
            {
              code: "clickhouse-file-broken",
              where,
              message:
                `${error.problem.message} ` +
                "While any file of its configuration is broken, ClickHouse takes no new ZooKeeper nodes.",
              fix: "Repair or remove the file.",
            },
          ]
        : [];
    },
  );
}

/**
 * Checks, before a migration, that the server uses the source and that the edit covers every reference to the source.
 */
export function checkUsesSource(server: ConfiguredServer, preflight: Preflight): Problem[] {
  const { name, configuration } = server;
  const { loaded, unread, classifyNodes } = configuration;
  if (!loaded) return unread instanceof Refusal ? [...unread.problems] : [];
  const { sessions, unconnected, aliased } = preflight;
  // Also take ensembles from the server's sessions, because `hide_in_preprocessed` can remove an ensemble from the
  // loaded configuration.
  const hidden = sessions.filter(({ ensemble, isOnFrom }) => isOnFrom && !loaded.ensembles.has(ensemble));
  const moving = new Map([
    ...[...loaded.ensembles].filter(([, nodes]) => classifyNodes(nodes).isFrom),
    ...hidden.map(({ ensemble, node }) => [ensemble, [node]] as const),
  ]);
  if (moving.size === 0) return [nodesNotFoundProblem(server, "source")];
  const strayed = sessions.filter(({ ensemble, isOnFrom }) => moving.has(ensemble) && !isOnFrom);
  const elsewhere = [
    ...strayed.map(
      ({ node }) => `ClickHouse uses ${formatNodes([node])}, which is not a server of the source`,
    ),
    ...(unconnected === undefined ? [] : [unconnected]),
  ];
  return [
    ...[...moving].flatMap(([ensemble, nodes]) => checkAllNodesEditable(server, ensemble, nodes)),
    ...elsewhere.map((finding): Problem => ({
      code: "clickhouse-not-on-source",
      where: name,
      message: `${finding}. Every replica must be connected to the source.`,
      fix: "If its files have changed since it started, restart it. Otherwise look for the cause in its log.",
    })),
    ...aliased.map((ensemble): Problem => ({
      code: "clickhouse-source-by-other-address",
      where: name,
      message:
        `${toElementPath(ensemble)} names the old servers too, by other addresses or ports: ` +
        `${formatNodes(loaded.ensembles.get(ensemble) ?? [])}. It would not be repointed.`,
      fix:
        "Write the addresses that the source's hosts have in the arguments into that element, with the same port " +
        "as in the other elements.",
    })),
  ];
}

function checkAllNodesEditable(
  { name, configuration }: ConfiguredServer,
  ensemble: string,
  used: readonly Node[],
): Problem[] {
  const { files, edited } = configuration;
  const element = toElementPath(ensemble);
  // Also consider elements that are not named like an ensemble, because ClickHouse may include them with `incl`.
  const places = files.flatMap(({ path, content, elements }) =>
    [...elements].flatMap(([candidate, nodes]) =>
      content && (candidate === element || toEnsembleName(candidate) === undefined)
        ? [{ path, content, element: candidate, nodes }]
        : [],
    ),
  );
  const isEdited = (place: ConfigLocation) =>
    edited.some(({ path, elements }) => path === place.path && elements.includes(place.element));
  const own = places.filter((place) => place.element === element && !isEdited(place));
  const unwritable = own.flatMap((place) => checkNodesWritable(name, place.content, place));
  if (unwritable.length > 0) return unwritable;
  const candidates = places
    .filter(isEdited)
    .map(({ path, nodes }) => ({ path, others: findSurplusNodes(used, nodes) }));
  const [best] = candidates.toSorted((a, b) => a.others.length - b.others.length);
  if (best?.others.length === 0) return [];
  const paths = files.map(({ path }) => path).join(", ");
  return [
    {
      code: "clickhouse-nodes-not-editable",
      where: best ? `${name}:${best.path}` : name,
      message:
        (best
          ? `this file has only some of the servers that ClickHouse uses; it has loaded ${formatNodes(best.others)} from another file.`
          : `${element} names the old servers (${formatNodes(used)}), but no file has these nodes.`) +
        ` All nodes of ${element} must be written out in one file, or some would stay on the old servers.`,
      fix: `Look for them in ${paths}, and leave the nodes in one file only, without from_env or from_zk.`,
    },
  ];
}

/**
 * Returns the loaded nodes that the file does not account for. Duplicates count, because two files with the same nodes
 * may both be loaded, and editing one file leaves the other's nodes in place.
 */
function findSurplusNodes(loaded: readonly Node[], nodes: readonly Node[]): Node[] {
  const expected = toServerAddresses(nodes);
  return loaded.filter((node) => {
    const index = expected.indexOf(formatNodes([node]));
    if (index >= 0) expected.splice(index, 1);
    return index < 0;
  });
}

function checkNodesWritable(host: string, content: Buffer, place: ConfigLocation): Problem[] {
  try {
    writeNodes(content, place, [{ host: "probe", port: 2181 }]);
    return [];
  } catch (error) {
    if (error instanceof EditError) return [{ where: `${host}:${place.path}`, ...error.problem }];
    throw error;
  }
}

const missingFileProblem = defineProblem("clickhouse-file-missing", (where: string) => ({
  where,
  message: "this file of ClickHouse's configuration does not exist.",
  fix: "Put it back. If ClickHouse runs in a container, its configuration needs the same paths on the host.",
}));
