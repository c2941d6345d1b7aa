/**
 * This project's own rules for oxlint, which loads them through `jsPlugins` in .oxlintrc.json. The API is that of ESLint.
 *
 * `no-index-join` reports a list that is indexed with the position of an element in another list, as in
 * `hosts.filter((_, index) => answers[index])`. Such a join goes wrong silently once either list is filtered or sorted.
 * Looking at a neighbour in the same list is allowed, and so are counting loops, such as those over bytes.
 *
 * `no-unquoted-command` reports a template that puts a value into the arguments of a well-known program, as in
 * `Run chown -R root ${path}`. A path with a space would make the operator's shell act on another file.
 */

/** For each array method, which parameter of its callback is the index. The parameter after it is the array. */
const INDEX_PARAMETER_BY_METHOD = new Map([
  ["every", 1],
  ["filter", 1],
  ["find", 1],
  ["findIndex", 1],
  ["findLast", 1],
  ["findLastIndex", 1],
  ["flatMap", 1],
  ["forEach", 1],
  ["map", 1],
  ["some", 1],
  ["reduce", 2],
  ["reduceRight", 2],
]);

const noIndexJoin = {
  meta: {
    messages: {
      join:
        "`{{list}}` is joined to another list by an index. Keep each result with its subject instead: " +
        "see core/engine/concurrently.ts.",
    },
  },
  create(context) {
    return {
      CallExpression: (call) => reportJoins(context, findCallbackIteration(call)),
      ForOfStatement: (loop) => reportJoins(context, findEntriesIteration(loop)),
    };
  },
};

/** Programs that messages advise. Those whose names are also common words in a sentence, such as `kill`, are left out. */
const PROGRAMS =
  "cd|chage|chattr|chcon|chgrp|chmod|chown|cp|curl|journalctl|ln|mkdir|mv|restorecon|rm|rmdir|runuser|setfacl|" +
  "ssh-add|ssh-keygen|ssh-keyscan|ssh(?= -)|systemctl|tail(?= -)|pulumi (?:config|stack|state)";
/** Stands for a value in a template's text. */
const VALUE = "\uFFFC";
/** Matches text that ends among a program's arguments. Those end at a backtick, at punctuation, or at `&&` and the like. */
const OPEN_COMMAND = new RegExp(`(?:^|[\\s\`(])(?:${PROGRAMS}) (?:(?![.,:;] )[^\`&|\\n])*$`);
const QUOTING_FUNCTIONS = new Set(["quote", "quoteCommand"]);

const noUnquotedCommand = {
  meta: {
    messages: {
      unquoted: "This value becomes part of a command. Build the command with core/engine/commands.ts.",
    },
  },
  create(context) {
    return {
      TemplateLiteral({ parent, quasis, expressions }) {
        if (parent.tag?.name === "shell") return;
        let textBefore = "";
        for (const [index, value] of expressions.entries()) {
          textBefore += quasis[index].value.cooked;
          if (OPEN_COMMAND.test(textBefore) && !isQuoted(value))
            context.report({ node: value, messageId: "unquoted" });
          textBefore += VALUE;
        }
      },
    };
  },
};

export default {
  meta: { name: "project" },
  rules: { "no-index-join": noIndexJoin, "no-unquoted-command": noUnquotedCommand },
};

function isQuoted(value) {
  return value.tag?.name === "shell" || QUOTING_FUNCTIONS.has(value.callee?.name);
}

/**
 * @typedef {object} Iteration
 * @property {object} declaration the node that declares the index variable
 * @property {object | undefined} index the index variable, if the code has one
 * @property {(object | undefined)[]} lists the expressions that stand for the iterated list
 */

/** @returns {Iteration | undefined} for `list.map((element, index) => …)` and the like */
function findCallbackIteration(call) {
  const position = INDEX_PARAMETER_BY_METHOD.get(getMethodName(call));
  const [callback] = call.arguments;
  if (position === undefined || !callback?.params) return undefined;
  const [index, array] = callback.params.slice(position);
  return { declaration: callback, index, lists: [call.callee.object, array] };
}

/** @returns {Iteration | undefined} for `for (const [index, element] of list.entries())` */
function findEntriesIteration({ left, right }) {
  // `Object.entries(record)` has an argument, and yields keys.
  if (getMethodName(right) !== "entries" || right.arguments.length > 0) return undefined;
  const index = left.declarations?.[0].id.elements?.[0];
  return { declaration: left, index, lists: [right.callee.object] };
}

function reportJoins(context, iteration) {
  if (iteration?.index?.type !== "Identifier") return;
  const { sourceCode } = context;
  const getListName = (list) => sourceCode.getText(stripSlice(list));
  const iteratedNames = iteration.lists.filter(Boolean).map(getListName);
  const variable = sourceCode
    .getDeclaredVariables(iteration.declaration)
    .find(({ name }) => name === iteration.index.name);
  for (const { identifier } of variable.references) {
    const list = findIndexedList(identifier);
    if (list && !iteratedNames.includes(getListName(list)))
      context.report({ node: list, messageId: "join", data: { list: getListName(list) } });
  }
}

/** Returns `list` if the index occurs as `list[index]` or `list.at(index)`, with or without an offset such as `+ 1`. */
function findIndexedList(index) {
  const { parent } = index;
  if (parent.type === "BinaryExpression" && ["+", "-"].includes(parent.operator))
    return findIndexedList(parent);
  if (parent.type === "MemberExpression" && parent.property === index) return parent.object;
  if (getMethodName(parent) === "at") return parent.callee.object;
  return undefined;
}

/** `list.slice(1)` counts as `list`, because that is how code visits each element together with its predecessor. */
function stripSlice(list) {
  return getMethodName(list) === "slice" ? list.callee.object : list;
}

/** Returns `map` for `list.map(…)`, and undefined for a node that is not the call of a method. */
function getMethodName(node) {
  const isMethodCall = node.type === "CallExpression" && node.callee.type === "MemberExpression";
  return isMethodCall ? node.callee.property.name : undefined;
}
