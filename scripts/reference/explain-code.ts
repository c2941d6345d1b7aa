/**
 * Derives the cause and the remedy of an error code from the message at the place where the code is defined.
 *
 * Where the message is assembled elsewhere, or names no remedy, a comment above the definition supplies the missing part
 * with the tags `@cause` and `@remedy`.
 */
import ts from "typescript";
import * as remedies from "../../core/engine/remedy";

export interface Explanation {
  /** Absent if neither the message nor a comment states it. */
  readonly cause?: string;
  readonly remedy?: string;
}

/** @param code the error code's string literal. Its file must be parsed with `setParentNodes`, because the enclosing call is read. */
export function explainCode(code: ts.StringLiteral): Explanation {
  const message = explainMessage(code);
  const advice = findAdvice(ts.isPropertyAssignment(code.parent) ? code.parent.parent : code.parent);
  return {
    cause: findTag(code, "cause") ?? message.cause,
    remedy: findTag(code, "remedy") ?? (advice ? toSentence(renderText(advice)) : message.remedy),
  };
}

/** Returns the tag's text from the nearest comment between the code and the start of its statement. */
function findTag(node: ts.Node, tag: "cause" | "remedy"): string | undefined {
  const comments = node.getSourceFile().text.slice(node.getFullStart(), node.getStart());
  const text = new RegExp(`@${tag} ([^]*?)(?=@cause|@remedy|\\*/|$)`).exec(comments)?.[1];
  if (text !== undefined)
    return text
      .replace(/\s*\n\s*(\*|\/\/)?/g, " ")
      .replace(/ +/g, " ")
      .trim();
  return ts.isStatement(node) ? undefined : findTag(node.parent, tag);
}

function explainMessage(code: ts.Node): Explanation {
  const { parent } = code;
  if (ts.isPropertyAssignment(parent) && parent.name.getText() === "code")
    return explainFields(parent.parent);
  if (!ts.isCallExpression(parent) && !ts.isNewExpression(parent)) return {};
  const message = parent.arguments?.[1];
  if (message === undefined) return {};
  const hasFields = ts.isFunctionLike(message) || ts.isObjectLiteralExpression(message);
  return hasFields ? explainFields(message) : splitMessage(renderText(message));
}

/** Explains a `Problem`, or the details of a `HostUnreachable`. */
function explainFields(scope: ts.Node): Explanation {
  const [found, expected, reason, fix] = ["found", "expected", "reason", "fix"].map((name) => {
    const value = findProperty(scope, name);
    return value && renderText(ts.isArrowFunction(value) && ts.isExpression(value.body) ? value.body : value);
  });
  const isExplained = keepIfInformative(`${found ?? ""} ${expected ?? ""}`) !== undefined;
  const mismatch = [found && `found ${found}`, expected && `expected ${expected}`].filter(Boolean).join("; ");
  return {
    cause: toSentence(isExplained ? mismatch : keepIfInformative(reason)),
    remedy: toSentence(keepIfInformative(fix)),
  };
}

function findProperty(node: ts.Node, name: string): ts.Expression | undefined {
  if (ts.isPropertyAssignment(node) && node.name.getText() === name) return node.initializer;
  if (ts.isShorthandPropertyAssignment(node) && node.name.text === name) return node.name;
  return node.forEachChild((child) => findProperty(child, name));
}

/** Finds the first use of `advise` that is spread into a problem or given to an error. */
function findAdvice(node: ts.Node): ts.Expression | undefined {
  if (ts.isSpreadAssignment(node) && /advi[sc]e/i.test(node.getText()))
    return ts.isParenthesizedExpression(node.expression) ? node.expression.expression : node.expression;
  if (ts.isPropertyAssignment(node) && node.name.getText() === "advice") return node.initializer;
  return node.forEachChild(findAdvice);
}

/** Renders a constant or a call of core/engine/remedy.ts as the product does. */
function renderAction(node: ts.Expression): string | undefined {
  const actions: Readonly<Record<string, unknown>> = remedies;
  if (ts.isPropertyAccessExpression(node) && node.name.text === "fix") return renderAction(node.expression);
  if (!ts.isCallExpression(node)) return (actions[node.getText()] as remedies.Advice | undefined)?.fix;
  const create = actions[node.expression.getText()] as
    ((...args: string[]) => remedies.Advice | string) | undefined;
  const action = create?.(...node.arguments.map(renderPart));
  return typeof action === "object" ? action.fix : action;
}

/** The start of a sentence that tells the user what to do. */
const INSTRUCTION_PATTERN =
  /(?<=[.?!] )(?=(?:Add|Allow|Bring|Check|Choose|Compare|Copy|Correct|Delete|Do not|End|Find|Fix|Free|Give|If|Install|Look|Make|Move|Name|Pause|Put|Raise|Read|Remove|Repair|Report|Restart|Restore|Roll|Run|See|Send|Set|Start|Stop|To|Try|Use|Wait|Write)\b)/;

function splitMessage(text: string): Explanation {
  const [cause, ...instructions] = text.replace(/^(‹[^›]*›[:,]? ?)+: /, "").split(INSTRUCTION_PATTERN);
  return { cause: toSentence(keepIfInformative(cause)), remedy: toSentence(instructions.join("")) };
}

/** Renders a string expression on one line, with `‹name›` for each value that is only known at run time. */
function renderText(node: ts.Expression): string {
  return renderAlternatives(node).replace(/\s+/g, " ").trim();
}

function renderAlternatives(node: ts.Expression): string {
  if (!ts.isConditionalExpression(node)) return renderPart(node);
  const texts = [node.whenTrue, node.whenFalse].map(renderAlternatives).filter(keepIfInformative);
  return texts.join(texts[0]?.endsWith(".") ? " Or, depending on the case: " : ", or ");
}

function renderPart(node: ts.Expression): string {
  if (ts.isStringLiteralLike(node) || ts.isNumericLiteral(node)) return node.text;
  if (node.kind === ts.SyntaxKind.TrueKeyword || node.kind === ts.SyntaxKind.FalseKeyword)
    return node.getText();
  if (ts.isTaggedTemplateExpression(node)) return renderPart(node.template);
  const action = renderAction(node);
  if (action !== undefined) return action;
  if (ts.isParenthesizedExpression(node)) return renderPart(node.expression);
  if (ts.isTemplateExpression(node))
    return (
      node.head.text +
      node.templateSpans.map((span) => renderPart(span.expression) + span.literal.text).join("")
    );
  if (
    ts.isBinaryExpression(node) &&
    node.operatorToken.kind === ts.SyntaxKind.PlusToken &&
    !ts.isNumericLiteral(node.right)
  )
    return renderPart(node.left) + renderPart(node.right);
  if (ts.isConditionalExpression(node)) {
    // An optional clause is left out, and one of two wordings stands for both.
    const [first = "", second] = [node.whenTrue, node.whenFalse].map(renderPart);
    return second === "" ? "" : first;
  }
  const constant = ts.isIdentifier(node) ? findConstant(node) : undefined;
  return constant ? renderPart(constant) : `‹${nameValue(node)}›`;
}

/** Finds the value of a constant in an enclosing scope, if it is a literal. */
function findConstant(name: ts.Identifier, scope: ts.Node = name.parent): ts.Expression | undefined {
  if (
    ts.isFunctionLike(scope) &&
    scope.parameters.some((parameter) => parameter.name.getText().split(/\W+/).includes(name.text))
  )
    return undefined;
  const value = (ts.isBlock(scope) || ts.isSourceFile(scope) ? [...scope.statements] : [])
    .flatMap((statement) =>
      ts.isVariableStatement(statement) ? [...statement.declarationList.declarations] : [],
    )
    .find((declaration) => declaration.name.getText() === name.text)?.initializer;
  if (value)
    return /^(["`\d]|advise`)/.test(value.getText()) && !/^\d.*[*/]/.test(value.getText())
      ? value
      : undefined;
  return ts.isSourceFile(scope) ? undefined : findConstant(name, scope.parent);
}

/** Names a run-time value after its variable: `hosts.join(", ")` and `formatList(hosts)` are both `hosts`. */
function nameValue(node: ts.Expression): string {
  if (ts.isIdentifier(node))
    return node.text
      .replace(/(_MS|Ms)$/, "")
      .replace(/([a-z])([A-Z])/g, "$1 $2")
      .replaceAll("_", " ")
      .toLowerCase();
  if (ts.isPropertyAccessExpression(node))
    return node.name.text === "length" ? "number" : nameValue(node.name);
  if (ts.isBinaryExpression(node)) return nameValue(node.left);
  if (ts.isElementAccessExpression(node) || ts.isParenthesizedExpression(node))
    return nameValue(node.expression);
  if (!ts.isCallExpression(node)) return "value";
  const { expression: callee, arguments: args } = node;
  const isMethod =
    ts.isPropertyAccessExpression(callee) && !/^(JSON|Math|Object)$/.test(callee.expression.getText());
  return nameValue(isMethod ? callee.expression : (args[0] ?? callee));
}

/** Drops a text that says nothing without its run-time values. */
function keepIfInformative(text: string | undefined): string | undefined {
  return text !== undefined && /[a-z]{2}/i.test(text.replace(/‹[^›]*›/g, "")) ? text : undefined;
}

function toSentence(text: string | undefined): string | undefined {
  const trimmed = text?.trim();
  if (!trimmed) return undefined;
  const capitalized = trimmed.replace(
    /^[a-z]+(?=[ ,])/,
    (word) => word.charAt(0).toUpperCase() + word.slice(1),
  );
  return /[.?!]$/.test(capitalized) ? capitalized : `${capitalized}.`;
}
