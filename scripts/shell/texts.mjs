/**
 * Finds the shell text in TypeScript files, with the constants that it is made of filled in. It is:
 *
 * - the first argument of a host's `script` or `command`, and the second of `look` or `listenersBy`,
 * - what follows `"sh", "-c"` in a list,
 * - a text that begins with `#!`,
 * - any other expression after a comment that says only `sh`.
 */
import ts from "typescript";

/** Stands for a value that is known only when the program runs. */
const UNKNOWN = "unknown";

/**
 * @param {string[]} files
 * @returns {{ place: string, text: string | undefined }[]} `place` is `file:line`. There is no text where all of it is
 *   handed in, as a user's command is.
 */
export function shellTexts(files) {
  // All our files are given, so no library has to be read.
  const options = { noResolve: true, noLib: true, types: [], module: ts.ModuleKind.CommonJS };
  const program = ts.createProgram(files, options);
  const checker = program.getTypeChecker();
  const found = [];
  for (const file of program.getSourceFiles()) {
    const visit = (node) => {
      if (isShell(node)) {
        const place = `${file.fileName}:${file.getLineAndCharacterOfPosition(node.getStart()).line + 1}`;
        found.push(...valuesOf(node, checker).map((text) => ({ place, text })));
      } else ts.forEachChild(node, visit);
    };
    visit(file);
  }
  return found;
}

function isShell(node) {
  const { parent } = node;
  if (!parent || !ts.isExpression(node)) return false;
  if (node.getFullText().trimStart().startsWith("/* sh */")) return true;
  if ((ts.isTemplateExpression(node) ? node.head : node).text?.startsWith("#!")) return true;
  if (ts.isCallExpression(parent) && parent.arguments[0] === node)
    return ["script", "command"].includes(parent.expression.name?.text);
  if (ts.isCallExpression(parent) && parent.arguments[1] === node)
    return ["look", "listenersBy"].includes(parent.expression.text);
  if (!ts.isArrayLiteralExpression(parent)) return false;
  const at = parent.elements.indexOf(node);
  return parent.elements[at - 2]?.text === "sh" && parent.elements[at - 1]?.text === "-c";
}

/** Each text that an expression may be. `undefined` for one that is not a constant. */
function valuesOf(node, checker) {
  if (ts.isStringLiteralLike(node) || ts.isNumericLiteral(node)) return [node.text];
  if (ts.isConditionalExpression(node))
    return [node.whenTrue, node.whenFalse].flatMap((one) => valuesOf(one, checker));
  if (ts.isTemplateExpression(node)) {
    return node.templateSpans.reduce(
      (texts, { expression, literal }) =>
        texts.flatMap((text) =>
          valuesOf(expression, checker).map((value) => `${text}${value ?? UNKNOWN}${literal.text}`),
        ),
      [node.head.text],
    );
  }
  const initializer = ts.isIdentifier(node) ? constantOf(node, checker) : undefined;
  return initializer ? valuesOf(initializer, checker) : [undefined];
}

function constantOf(name, checker) {
  const symbol = checker.getSymbolAtLocation(name);
  const declared = symbol?.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(symbol) : symbol;
  const declaration = declared?.valueDeclaration;
  return declaration && ts.isVariableDeclaration(declaration) ? declaration.initializer : undefined;
}
