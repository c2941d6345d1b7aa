/** Locates a setting in the configuration file of an arbitrary program. */
import { Pair, parseLines } from "dot-properties";
import {
  isCollection,
  isNode,
  isPair,
  isScalar,
  isSeq,
  LineCounter,
  parseAllDocuments,
  visit,
  type Document,
  type Node,
} from "yaml";
import { malformedYamlError } from "../errors";
import { readProperties } from "../properties/parse-properties";
import { readElementText } from "../xml/character-data";
import {
  findAttribute,
  findAttributeRange,
  iterateDescendants,
  listChildren,
  parseXml,
  type Element,
  type TextRange,
} from "../xml/tree";
import type { YamlList } from "./yaml-list";

export const FORMATS = ["properties", "xml", "yaml", "env"] as const;
export type Format = (typeof FORMATS)[number];

/** A setting in a file. The range covers the value as written, without quotes. */
export interface Setting extends TextRange {
  /** The value as the program reads it. Absent if the value is not a single string, for example a list. */
  readonly value?: string;
  /** The range of the whole setting, including its name. */
  readonly whole: TextRange;
  /** Set if the value is a YAML list of strings, each of which is written on one line. */
  readonly list?: YamlList;
  /** The number of the YAML document, from 1. */
  readonly document?: number;
  /** Whether a shell would read the value without quotes. */
  readonly isShellWord?: boolean;
  /** Whether YAML would misread a new value unless quotes are added. Absent if none can be added. */
  needsQuotes?(value: string): boolean;
}

/**
 * Finds every assignment to `key`, ignoring comments.
 * @throws EditError if the text does not parse
 */
export function findSetting(text: string, format: Format, key: string): Setting[] {
  return {
    properties: findPropertiesSetting,
    xml: findXmlSetting,
    yaml: findYamlSetting,
    env: findEnvSetting,
  }[format](text, key);
}

function findPropertiesSetting(text: string, key: string): Setting[] {
  const value = readProperties(text).get(key)?.trimEnd();
  return parseLines(text, true).flatMap((node) => {
    if (!(node instanceof Pair) || node.key !== key) return [];
    const [first, , start, end] = node.range;
    return [{ value, ...trimRange(text, { start, end }), whole: { start: first, end } }];
  });
}

/**
 * `key` is the `<name>` of a Hadoop `<property>`, an element's attribute `name`, or the end of an element's path. Any of them
 * may be followed by an attribute, as in `dubbo:registry/@address`.
 */
function findXmlSetting(text: string, keyAndAttribute: string): Setting[] {
  const [key = "", attribute] = keyAndAttribute.split("/@");
  const getElementPath = ({ parent, name }: Element): string =>
    `${parent ? getElementPath(parent) : ""}/${name}`;
  const isMatchingNameElement = (name: Element) =>
    name.name === "name" && readElementText(text, name) === key;
  const holdsSettingValue = (element: Element) =>
    element.name === "value" && element.parent?.name === "property"
      ? listChildren(element.parent).some(isMatchingNameElement)
      : findAttribute(element, "name")?.value === key || getElementPath(element).endsWith(`/${key}`);
  const elements = [...iterateDescendants(parseXml(text))].filter(holdsSettingValue);
  if (attribute !== undefined)
    return elements.flatMap((element) => {
      const range = findAttributeRange(text, element, attribute);
      if (!range) return [];
      const whole = {
        start: text.lastIndexOf(attribute, range.start - attribute.length),
        end: range.end + 1,
      };
      return { value: findAttribute(element, attribute)?.value.trim(), ...trimRange(text, range), whole };
    });
  return elements.map((element) => ({
    value: listChildren(element).length === 0 ? readElementText(text, element) : undefined,
    ...trimRange(text, { start: element.contentStart, end: element.contentEnd }),
    // The element's other attributes are other settings.
    whole: element.attributes.some(({ name }) => name !== "name")
      ? { start: element.contentStart, end: element.contentEnd }
      : { start: element.start, end: element.end },
  }));
}

/** `key` is the path from the top, joined by dots. A key may have dots of its own, as in Spring and Flink. */
function findYamlSetting(text: string, key: string): Setting[] {
  const lineCounter = new LineCounter();
  // Patroni's and Storm's parsers accept a key that occurs twice.
  return parseAllDocuments(text, { lineCounter, prettyErrors: false, uniqueKeys: false }).flatMap(
    (document, index) => {
      const [error] = document.errors;
      // Report only the error's code, because the library's message may quote a secret from the file.
      if (error) throw malformedYamlError(lineCounter.linePos(error.pos[0]).line, error.code);
      return findInYamlDocument(text, document, key).map((setting) => ({ ...setting, document: index + 1 }));
    },
  );
}

function findInYamlDocument(text: string, document: Document, key: string): Setting[] {
  const found: Setting[] = [];
  visit(document, {
    Pair(_, pair, above) {
      const names = [...above, pair].flatMap((node) => (isPair(node) ? [String(node.key)] : []));
      const { value } = pair;
      if (names.join(".") !== key || !isScalar(pair.key) || !isNode(value)) return;
      const { start, end } = getYamlRange(value);
      const quote = isScalar(value) && value.type?.startsWith("QUOTE") ? 1 : 0;
      const isInFlow = above.some((node) => isCollection(node) && node.flow);
      const list = toYamlList(text, value);
      found.push({
        value: isScalar(value) && value.value !== null ? value.source : undefined,
        start: start + quote,
        end: end - quote,
        whole: {
          start: getYamlRange(pair.key).start,
          end: list?.isFlow === false ? (list.items.at(-1)?.end ?? end) : end,
        },
        list,
        ...(quote === 0 &&
          !/["\\]/.test(text.slice(start, end)) && {
            needsQuotes: (edited) => (isInFlow ? /[,?[\]]/ : /^\[/).test(edited),
          }),
      });
    },
  });
  return found;
}

function toYamlList(text: string, node: Node): YamlList | undefined {
  if (!isSeq(node)) return undefined;
  const isFlow = node.flow === true;
  const items = node.items.flatMap((item) => {
    if (!isScalar(item) || typeof item.value !== "string" || item.anchor || item.tag) return [];
    const { start, end } = getYamlRange(item);
    const line = text.slice(text.lastIndexOf("\n", start) + 1, end);
    const isOnItsLine = !line.includes("\n") && (isFlow || /^ *-\s/.test(line));
    return isOnItsLine ? { start, end, value: item.value } : [];
  });
  return items.length === node.items.length ? { isFlow, items } : undefined;
}

function getYamlRange({ range }: Node): TextRange {
  const [start = 0, end = 0] = range ?? [];
  return { start, end };
}

/** Finds `KEY=value`, optionally exported or quoted, and also `-DKEY=value` or `--KEY=value` inside another value. */
function findEnvSetting(text: string, key: string): Setting[] {
  const name = key.replace(/\W/g, "\\$&");
  const assignment = new RegExp(
    `(?<=^|[\\s"'=;])((?:export +|-D|--)?${name}=)(?:(["'])([^\\s"']*)|([^\\s"';]*))`,
    "gm",
  );
  return [...text.matchAll(assignment)].flatMap(
    ({ index, 1: left = "", 2: quote = "", 3: quoted, 4: bare }) => {
      const value = quoted ?? bare ?? "";
      const before = text.slice(text.lastIndexOf("\n", index) + 1, index);
      if (/(^|\s)#/.test(before.replace(/"[^"]*"|'[^']*'/g, ""))) return [];
      const start = index + left.length + quote.length;
      const end = start + value.length;
      // In `KEY="a"$MORE` and in `KEY="a b"`, the value continues past the match.
      const isWholeValue = new RegExp(`^${quote}["']?(?:[\\s;]|$)`).test(text.slice(end, end + 3));
      return [
        {
          value: isWholeValue ? value : undefined,
          start,
          end,
          whole: { start: index, end: end + quote.length },
          isShellWord: quote === "",
        },
      ];
    },
  );
}

function trimRange(text: string, { start, end }: TextRange): TextRange {
  const written = text.slice(start, end);
  const first = start + written.length - written.trimStart().length;
  return { start: first, end: first + written.trim().length };
}
