/** Parses YAML into nodes that know their place in the text. A repeated key is kept, because many programs accept it. */
import { Composer, CST, Lexer, Parser, type Document, type YAMLError } from "yaml";
import { malformedYamlError, type EditError } from "../errors";
import { MAX_DEPTH, nestedTooDeeplyError, requireEditableSize } from "../limits";
import { getLineNumber } from "../text";

/** @throws EditError if the text is not YAML, or exceeds the limits */
export function parseYamlDocuments(text: string): Document.Parsed[] {
  requireEditableSize(text);
  const documents: Document.Parsed[] = [];
  for (const document of new Composer({ uniqueKeys: false }).compose(iterateTokens(text))) {
    const [error] = document.errors;
    if (error) throw toEditError(text, error);
    documents.push(document);
  }
  return documents;
}

/** Reports only the error's code, because the library's message may quote a secret from the file. */
function toEditError(text: string, { code, pos: [start, end] }: YAMLError): EditError {
  const line = getLineNumber(text, start);
  // These two cannot be seen in an editor, and the library names only their consequence.
  if (text.includes("\r") && !text.includes("\n"))
    return malformedYamlError(line, "carriage returns alone as line ends");
  if (text.slice(start, end).includes("\u00a0")) return malformedYamlError(line, "a no-break space");
  return malformedYamlError(line, code.toLowerCase().replaceAll("_", " "));
}

/** Does what `Parser.parse` does, but stops as soon as the nesting is too deep. */
function* iterateTokens(text: string): Generator<CST.Token> {
  const parser = new Parser();
  for (const lexeme of new Lexer().lex(text)) {
    yield* parser.next(lexeme);
    const { stack, offset } = parser;
    if (stack.length > MAX_DEPTH && stack.filter(CST.isCollection).length > MAX_DEPTH)
      throw nestedTooDeeplyError(getLineNumber(text, offset));
  }
  yield* parser.end();
}
