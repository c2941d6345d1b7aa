/** Finds the error codes and the messages in the source code and in the documents. */
import { globSync, readFileSync } from "node:fs";
import { join } from "node:path";
import ts from "typescript";

const ROOT = join(__dirname, "../../..");
const PRODUCT_DIRS = ["cli", "stacks", "components", "providers", "core"];
const CODE_PATTERN = /^[a-z][a-z0-9]*(-[a-z0-9]+)+$/;

interface CodeDefinition {
  readonly code: string;
  /** Relative to the top of the repository. */
  readonly file: string;
}

function listProductFiles(): string[] {
  return globSync(
    PRODUCT_DIRS.map((directory) => `${directory}/**/*.{ts,tsx}`),
    { cwd: ROOT },
  );
}

/** Returns the product's texts that match `pattern`. A text of fewer than four words may be a stored name, and is left out. */
export function findMessages(pattern: RegExp): string[] {
  const messages: string[] = [];
  const collectMessages = (node: ts.Node): void => {
    const isText = ts.isStringLiteral(node) || ts.isTemplateLiteralToken(node) || ts.isJsxText(node);
    if (isText && pattern.test(node.text) && node.text.trim().split(/\s+/).length > 3)
      messages.push(node.text);
    node.forEachChild(collectMessages);
  };
  for (const file of listProductFiles()) {
    const source = readFileSync(join(ROOT, file), "utf8");
    if (pattern.test(source)) collectMessages(ts.createSourceFile(file, source, ts.ScriptTarget.Latest));
  }
  return messages;
}

/** Returns an entry for each place in the sources that defines an error code, sorted by code. */
export function findCodes(): CodeDefinition[] {
  return listProductFiles()
    .flatMap((file) => extractCodes(readFileSync(join(ROOT, file), "utf8")).map((code) => ({ code, file })))
    .sort((a, b) => (a.code < b.code ? -1 : 1));
}

/** Returns the expressions, each after its file, that test an error's code or message. */
export function findTextDecisions(): string[] {
  return listProductFiles().flatMap((file) =>
    extractTextDecisions(readFileSync(join(ROOT, file), "utf8")).map(
      (expression) => `${file}: ${expression}`,
    ),
  );
}

/** Returns the comparisons of a `code` with one of our codes, and the searches in a `code` or a `message`. */
export function extractTextDecisions(source: string): string[] {
  const decisions: string[] = [];
  const collectDecisions = (node: ts.Node): void => {
    if (comparesCode(node) || searchesText(node)) decisions.push(node.getText());
    else node.forEachChild(collectDecisions);
  };
  collectDecisions(ts.createSourceFile("source.ts", source, ts.ScriptTarget.Latest, true));
  return decisions;
}

function comparesCode(node: ts.Node): boolean {
  if (!ts.isBinaryExpression(node) || !/^[!=]==$/.test(node.operatorToken.getText())) return false;
  const { left, right } = node;
  return /\bcode$/.test(left.getText()) && ts.isStringLiteral(right) && CODE_PATTERN.test(right.text);
}

function searchesText(node: ts.Node): boolean {
  if (!ts.isCallExpression(node) || !ts.isPropertyAccessExpression(node.expression)) return false;
  const { name, expression: receiver } = node.expression;
  if (!/^(test|exec|match|includes|startsWith|endsWith)$/.test(name.text)) return false;
  return [receiver, ...node.arguments.slice(0, 1)].some((operand) => ERROR_TEXT.test(operand.getText()));
}

const ERROR_TEXT =
  /^(\w*(error|failure|problem|cause)\??\.(code|message|text|reason|fix)|(getErrorText|getFailureReason)\(\w+\))$/i;

/**
 * Returns the string literals that are the property `code`, the first argument of `defineProblem` or of an error's
 * constructor, or a part of a constant whose type names `ErrorCode`.
 */
export function extractCodes(source: string): string[] {
  const codes: string[] = [];
  const collectCodes = (node: ts.Node): void => {
    if (ts.isStringLiteral(node) && CODE_PATTERN.test(node.text) && isUsedAsCode(node)) codes.push(node.text);
    node.forEachChild(collectCodes);
  };
  collectCodes(ts.createSourceFile("source.ts", source, ts.ScriptTarget.Latest, true));
  return codes;
}

function isUsedAsCode(node: ts.Node): boolean {
  const { parent } = node;
  if (ts.isConditionalExpression(parent) || ts.isAsExpression(parent) || ts.isBinaryExpression(parent))
    return isUsedAsCode(parent);
  if (ts.isPropertyAssignment(parent))
    return parent.initializer === node && (parent.name.getText() === "code" || isInErrorCodeTable(parent));
  if (ts.isVariableDeclaration(parent)) return /\bErrorCode\b/.test(parent.type?.getText() ?? "");
  if (!ts.isCallExpression(parent) && !ts.isNewExpression(parent)) return false;
  const callee = parent.expression.getText();
  const takesCode = ts.isNewExpression(parent)
    ? !/(Decoder|Command)$/.test(callee)
    : /^(defineProblem|super)$/.test(callee);
  return takesCode && parent.arguments?.[0] === node;
}

function isInErrorCodeTable({ parent }: ts.PropertyAssignment): boolean {
  return ts.isVariableDeclaration(parent.parent) && isUsedAsCode(parent);
}

/** Returns the codes that a page names, either in parentheses or as the bold label of a list item. */
export function listMentionedCodes(page: string): string[] {
  const mentions = readFileSync(join(ROOT, page), "utf8").match(/\(`[^)]+`\)|^- \*\*`.+?`:\*\*/gm) ?? [];
  return mentions.flatMap((mention) => mention.split("`")).filter((text) => CODE_PATTERN.test(text));
}
