/**
 * What an editor refuses: one type for each reason.
 *
 * Editors do not know which host and path the text is from. So these errors hold a problem without its place, and the
 * caller adds it: `new Refusal([{ where: "ck1:/etc/…", ...error.problem }])`. No error quotes a value from the file,
 * because a line that does not parse may hold a password.
 */

/** Base of all errors that editors throw on purpose. Any other error is a bug in our code. */
export abstract class EditError extends Error {
  constructor(
    readonly found: string,
    readonly expected: string,
    readonly fix: string,
  ) {
    super(`found ${found}; expected ${expected}. ${fix}`);
    this.name = new.target.name;
  }

  /** A problem without its place. */
  get problem(): { readonly found: string; readonly expected: string; readonly fix: string } {
    return { found: this.found, expected: this.expected, fix: this.fix };
  }
}

/** Two edits change the same characters, or an edit lies outside the text. */
export class EditsCollide extends EditError {
  constructor(offset: number, found: string) {
    super(`${found} at offset ${offset}`, "edits that do not overlap", "Ask for one change at a time.");
  }
}

/** The text holds a character that the file's encoding cannot write. */
export class NotEncodable extends EditError {
  constructor(codePoint: number) {
    super(
      `the character U+${codePoint.toString(16).toUpperCase().padStart(4, "0")}`,
      "only characters of a single byte: the file is not UTF-8, and its encoding is not known",
      "Use the host's ASCII name, or convert the file to UTF-8 first.",
    );
  }
}

/** The format cannot hold this value: the program would read another one. */
export class NotExpressible extends EditError {
  constructor(
    readonly what: string,
    expected: string,
  ) {
    super(what, expected, "Correct the argument.");
  }
}

/** The edited text was read back, and holds something else than was asked for. It must not be written. */
export class EditNotVerified extends EditError {
  constructor(reader: string, found: string) {
    super(
      `${found}, when the edited text was read back by ${reader}`,
      "only the change that was asked for",
      "Nothing was changed. Edit this file by hand, or simplify this part of it.",
    );
  }
}

/** The text is not well-formed XML. */
export class MalformedXml extends EditError {
  constructor(
    readonly line: number,
    found: string,
  ) {
    super(
      `line ${line}: ${found}`,
      "well-formed XML",
      "ClickHouse would not load this file either: repair it first.",
    );
  }
}

/** The text is not well-formed YAML. */
export class MalformedYaml extends EditError {
  constructor(
    readonly line: number,
    found: string,
  ) {
    super(
      `line ${line}: ${found}`,
      "well-formed YAML",
      "ClickHouse would not load this file either: repair it first.",
    );
  }
}

/** No element of that name. */
export class ElementNotFound extends EditError {
  constructor(element: string, ensembles: readonly string[]) {
    super(
      `no element <${element}>`,
      "exactly one",
      ensembles.length > 0
        ? `Elements with ZooKeeper nodes in this file: ${ensembles.join(", ")}.`
        : "No element of this file holds ZooKeeper nodes: name the file that <include_from> or config.d points at.",
    );
  }
}

/** There is more than one element of that name, so it is not clear which one ClickHouse uses. */
export class ElementFoundTwice extends EditError {
  constructor(
    element: string,
    readonly lines: readonly number[],
  ) {
    super(
      `<${element}> on lines ${lines.join(" and ")}`,
      "exactly one",
      "Remove the one that is not used, or name its path, as in auxiliary_zookeepers/zookeeper2.",
    );
  }
}

/** The element has no nodes. */
export class NoNodes extends EditError {
  constructor(element: string, line: number) {
    super(`<${element}> on line ${line} without a <node>`, "at least one <node>", "Is this the file in use?");
  }
}

/** ClickHouse takes the element's content from another place. */
export class NodesElsewhere extends EditError {
  constructor(
    element: string,
    line: number,
    { name, value }: { readonly name: string; readonly value: string },
  ) {
    super(
      `<${element}> with ${name}="${value}" on line ${line}`,
      "the nodes themselves",
      name === "incl"
        ? `Name the file of <include_from> (default /etc/metrika.xml) and the element "${value}".`
        : "Change the nodes at the place that it names.",
    );
  }
}

/** A node without exactly one host, or with a port that is not a number. */
export class MalformedNode extends EditError {
  constructor(line: number, found: string) {
    super(
      `line ${line}: ${found}`,
      "<host> once and <port> at most once, as plain text",
      "Repair this node first.",
    );
  }
}

/** Pegasus would refuse to load this file. */
export class MalformedIni extends EditError {
  constructor(
    readonly line: number,
    found: string,
  ) {
    super(
      `line ${line}: ${found}`,
      "a file that Pegasus loads",
      "Pegasus would not start with it: repair it first.",
    );
  }
}

/** There is no such section, and the caller did not ask to add it. */
export class SectionNotFound extends EditError {
  constructor(section: string) {
    super(`no section [${section}]`, "the section", "Is this the server's own config.ini?");
  }
}

/** `java.util.Properties` would refuse to load this file. */
export class MalformedProperties extends EditError {
  constructor(
    readonly line: number,
    found: string,
  ) {
    super(`line ${line}: ${found}`, "a file that java.util.Properties loads", "Repair it first.");
  }
}
