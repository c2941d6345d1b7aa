/** Edits generated files of common clients, and reads the result as each client does, independently of the editor. */
import * as fc from "fast-check";
import { parseAllDocuments } from "yaml";
import {
  findSpansOutsideSettings,
  readServers,
  setServers,
  type SettingLocation,
} from "../../../core/editors/connect-string/connect-string";
import { applyEdits, maskSecrets } from "../../../core/editors/edit";

const SECRET = "hunter2";

/** A way in which a client's YAML file names its servers. */
interface Notation {
  readonly key: string;
  /** Returns the lines of the setting. */
  write(servers: readonly string[], style: Style): string[];
  /** Builds the connect string from the parsed document, as the client does. */
  read(document: Record<string, unknown>): string;
}

interface Style {
  readonly quote: string;
  readonly isFlow: boolean;
  readonly indent: string;
  readonly comment: string;
}

const quoted = (text: string, { quote }: Style) => {
  const mark = quote || (text.startsWith("[") ? '"' : "");
  return `${mark}${text}${mark}`;
};
const getPort = ([server]: readonly string[]) => /\d+$/.exec(server!)![0];

function writeList(key: string, items: readonly string[], style: Style): string[] {
  const written = items.map((item) => quoted(item, style));
  if (style.isFlow) return [`${key}: [${written.join(", ")}]${style.comment}`];
  return [`${key}:`, ...written.map((item) => `${style.indent}- ${item}${style.comment}`)];
}

function defineStringNotation(
  format: (servers: readonly string[]) => string,
  parse: (url: string) => string,
) {
  return {
    key: "address",
    write: (servers, style) => [`address: ${quoted(format(servers), style)}${style.comment}`],
    read: (document) => parse(document["address"] as string),
  } satisfies Notation;
}

const NOTATIONS: Readonly<Record<string, Notation>> = {
  Spring: defineStringNotation(
    (servers) => `${servers.join()}/app`,
    (value) => /^(.*)\/app$/.exec(value)![1]!,
  ),
  Pulsar: defineStringNotation(
    (servers) => `zk:${servers.join()}`,
    (url) => /^zk:(.*)$/.exec(url)![1]!,
  ),
  BookKeeper: defineStringNotation(
    (servers) => `zk+hierarchical://${servers.join(";")}/ledgers`,
    (url) => /^zk\+hierarchical:\/\/([^,]*)\/ledgers$/.exec(url)![1]!.replaceAll(";", ","),
  ),
  Dubbo: defineStringNotation(
    ([first, ...others]) =>
      `zookeeper://u:${SECRET}@${first}?${others.length > 0 ? `backup=${others.join()}&` : ""}key=${SECRET}`,
    (url) => {
      const [, first, query] = new RegExp(`^zookeeper://u:${SECRET}@([^,?]+)\\?(.*)$`).exec(url)!;
      const { backup, ...others } = Object.fromEntries(new URLSearchParams(query));
      expect(others).toEqual({ key: SECRET });
      return backup === undefined ? first! : `${first},${backup}`;
    },
  ),
  Patroni: {
    key: "zookeeper.hosts",
    write: (servers, style) => [
      "zookeeper:",
      ...writeList("hosts", servers, style).map((line) => `  ${line}`),
    ],
    read: (document) => (document["zookeeper"] as { hosts: string[] }).hosts.join(),
  },
  Storm: {
    key: "storm.zookeeper.servers",
    write: (servers, style) => [
      ...writeList(
        "storm.zookeeper.servers",
        servers.map((server) => server.replace(/:\d+$/, "")),
        style,
      ),
      `storm.zookeeper.port: ${getPort(servers)}${style.comment}`,
    ],
    read: (document) =>
      (document["storm.zookeeper.servers"] as string[])
        .map((host) => `${host}:${document["storm.zookeeper.port"] as number}`)
        .join(),
  },
};

const hostArbitrary = fc.oneof(
  fc.domain(),
  fc.ipV4(),
  fc.ipV6().map((address) => `[${address}]`),
  fc.constantFrom("zk", "zk1", "zookeeper", "backup"),
);
const serversArbitrary = fc
  .tuple(fc.array(hostArbitrary, { minLength: 1, maxLength: 7 }), fc.integer({ min: 1, max: 65_535 }))
  .map(([hosts, port]) => hosts.map((host) => `${host}:${port}`));
const styleArbitrary = fc.record({
  quote: fc.constantFrom("", "'", '"'),
  isFlow: fc.boolean(),
  indent: fc.constantFrom("", " ", "    "),
  comment: fc.constantFrom("", ` # ${SECRET}, 节点`),
});
const surroundingsArbitrary = fc.record({
  documentsBefore: fc.nat(2),
  linesAfter: fc.constantFrom([], [""], ["", `# ${SECRET}`, `password: ${SECRET}`, ""], ["---", "a: b"]),
  lineEnding: fc.constantFrom("\n", "\r\n"),
});

test.each(Object.entries(NOTATIONS))(
  "%s reads the new servers, and nothing else changes",
  async (_, notation) => {
    const place: SettingLocation = { format: "yaml", key: notation.key };
    const inputs = fc.tuple(serversArbitrary, serversArbitrary, styleArbitrary, surroundingsArbitrary);
    await fc.assert(
      fc.property(inputs, ([old, wanted, style, { documentsBefore, linesAfter, lineEnding }]) => {
        const head = `password: ${SECRET}${lineEnding}---${lineEnding}`.repeat(documentsBefore);
        const tail = linesAfter.map((line) => lineEnding + line).join("");
        const before = head + notation.write(old, style).join(lineEnding) + tail;
        expect(readServers(before, place)).toEqual(old);

        const after = applyEdits(before, setServers(before, place, wanted));

        const documents = parseAllDocuments(after);
        expect(documents.flatMap(({ errors }) => errors)).toEqual([]);
        expect(notation.read(documents[documentsBefore]!.toJS() as Record<string, unknown>)).toBe(
          wanted.join(),
        );
        expect([after.slice(0, head.length), after.slice(after.length - tail.length)]).toEqual([head, tail]);
        if (before.includes("\r\n")) expect(after).not.toMatch(/(?<!\r)\n/);
        expect(setServers(after, place, wanted)).toEqual([]);
        expect(readServers(applyEdits(after, setServers(after, place, old)), place)).toEqual(old);
        const shown = maskSecrets(after, (text) => findSpansOutsideSettings(text, [place])).join("\n");
        expect(shown).not.toContain(SECRET);
        for (const server of wanted) expect(shown).toContain(server.replace(/:\d+$/, ""));
      }),
    );
  },
);
