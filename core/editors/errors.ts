/**
 * The errors that editors throw, with one code for each reason.
 *
 * Editors do not know the host or path of the text, so the caller adds the location: `new Refusal([{ where:
 * "ck1:/etc/…", ...error.problem }])`. No error quotes a value from the file, because a line that does not parse may
 * contain a password.
 */

/** Duplicates the type in `engine/errors.ts`, because editors do not import the engine. */
type ErrorCode = `${string}-${string}`;

interface ProblemText {
  readonly found: string;
  readonly expected: string;
  readonly fix: string;
}

/** All errors that editors throw on purpose. Any other error is a bug in our code. */
export class EditError extends Error {
  /** The problem without `where`, which the caller adds. */
  readonly problem: ProblemText & { readonly code: ErrorCode };

  constructor(
    readonly code: ErrorCode,
    words: ProblemText,
  ) {
    super(`found ${words.found}; expected ${words.expected}. ${words.fix} [${code}]`);
    this.name = new.target.name;
    this.problem = { code, ...words };
  }
}

/** Two edits change the same characters, or an edit lies outside the text. */
export function editsCollideError(offset: number, found: string): EditError {
  return new EditError("edits-collide", {
    found: `${found} at offset ${offset}`,
    expected: "edits that do not overlap",
    fix: "Ask for one change at a time.",
  });
}

/** The text holds a character that the file's encoding cannot write. */
export function notEncodableError(codePoint: number): EditError {
  return new EditError("text-not-encodable", {
    found: `the character U+${codePoint.toString(16).toUpperCase().padStart(4, "0")}`,
    expected: "only characters of a single byte: the file is not UTF-8, and its encoding is not known",
    fix: "Use the host's ASCII name, or convert the file to UTF-8 first.",
  });
}

/** The file format cannot represent this value, so the program would read a different value. */
export function notExpressibleError(what: string, expected: string): EditError {
  return new EditError("value-not-expressible", { found: what, expected, fix: "Correct the argument." });
}

/** Parsing the edited text did not give the requested result, so the text must not be written. */
export function editNotVerifiedError(reader: string, found: string): EditError {
  return new EditError("edit-not-verified", {
    found: `${found}, when the edited text was read back by ${reader}`,
    expected: "only the change that was asked for",
    fix: "Nothing was changed. Edit this file by hand, or simplify this part of it.",
  });
}

export function malformedXmlError(line: number, found: string): EditError {
  return new EditError("xml-malformed", {
    found: `line ${line}: ${found}`,
    expected: "well-formed XML",
    fix: "Its program would not load this file either: repair it first.",
  });
}

export function malformedYamlError(line: number, found: string): EditError {
  return new EditError("yaml-malformed", {
    found: `line ${line}: ${found}`,
    expected: "well-formed YAML",
    fix: "Its program would not load this file either: repair it first.",
  });
}

export function elementNotFoundError(element: string, ensembles: readonly string[]): EditError {
  return new EditError("element-not-found", {
    found: `no element <${element}>`,
    expected: "exactly one",
    fix:
      ensembles.length > 0
        ? `Elements with ZooKeeper nodes in this file: ${ensembles.join(", ")}.`
        : "No element of this file holds ZooKeeper nodes: name the file that <include_from> or config.d points at.",
  });
}

/** With several elements of the same name, it is unclear which element ClickHouse uses. */
export function duplicateElementError(element: string, lines: readonly number[]): EditError {
  return new EditError("element-found-twice", {
    found: `<${element}> on lines ${lines.join(" and ")}`,
    expected: "exactly one",
    fix: "Remove the one that is not used, or name its path, as in auxiliary_zookeepers/zookeeper2.",
  });
}

export function noNodesError(element: string, line: number): EditError {
  return new EditError("element-without-nodes", {
    found: `<${element}> on line ${line} without a <node>`,
    expected: "at least one <node>",
    fix: "Is this the file in use?",
  });
}

/** ClickHouse takes the element's content from another place. */
export function nodesElsewhereError(
  element: string,
  line: number,
  { name, value }: { readonly name: string; readonly value: string },
): EditError {
  return new EditError("nodes-elsewhere", {
    found: `<${element}> with ${name}="${value}" on line ${line}`,
    expected: "the nodes themselves",
    fix:
      name === "incl"
        ? `Name the file of <include_from> (default /etc/metrika.xml) and the element "${value}".`
        : "Change the nodes at the place that it names.",
  });
}

/** A node without exactly one host, or with a port that is not a number. */
export class MalformedNode extends EditError {
  constructor(line: number, found: string) {
    super("node-malformed", {
      found: `line ${line}: ${found}`,
      expected: "<host> once and <port> at most once, as plain text",
      fix: "Repair this node first.",
    });
  }
}

/** Pegasus would refuse to load this file. */
export function malformedIniError(line: number, found: string): EditError {
  return new EditError("ini-malformed", {
    found: `line ${line}: ${found}`,
    expected: "a file that Pegasus loads",
    fix: "Pegasus would not start with it: repair it first.",
  });
}

export function sectionNotFoundError(section: string): EditError {
  return new EditError("section-not-found", {
    found: `no section [${section}]`,
    expected: "the section",
    fix: "Is this the server's own config.ini?",
  });
}

/** `java.util.Properties` would refuse to load this file. */
export function malformedPropertiesError(line: number, found: string): EditError {
  return new EditError("properties-malformed", {
    found: `line ${line}: ${found}`,
    expected: "a file that java.util.Properties loads",
    fix: "Repair it first.",
  });
}
