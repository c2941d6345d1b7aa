/** Asks the operator the questions of `init`. Without a terminal, the answers come from the command line. */
import { createInterface, type Interface } from "node:readline/promises";
import { Writable } from "node:stream";
import { quote } from "../../core/engine/commands";
import { defineProblem, formatProblems, Refusal, type Problem } from "../../core/engine/errors";
import { toPrintableLine } from "../../core/engine/printable";

export class OperatorPrompt {
  /** A problem for each question that got no valid answer. */
  private readonly answerProblems: Problem[] = [];
  private readonly commandLineAnswers: Map<string, string>;
  private readonly askedKeys = new Set<string>();

  /**
   * @param answers the `--set` options of the command line, each as `key=value`
   * @param acceptsKeys whether unknown host keys are accepted without a question
   */
  constructor(
    answers: readonly string[],
    readonly acceptsKeys: boolean,
  ) {
    this.commandLineAnswers = new Map(answers.map(splitKeyAndValue));
  }

  log(line: string): void {
    console.log(line);
  }

  /** @param what the start of the question, such as `192.0.2.11, an old server, shows the host key SHA256:…` */
  async confirmHostKey(what: string): Promise<boolean> {
    if (!this.acceptsKeys) return askYesOrNo(`${what}. Accept it?`);
    this.log(`${what}: accepted`);
    return true;
  }

  /** Offers a setting, which the operator accepts in the terminal or with `--set key=value`. */
  async offerSetting(key: string, value: string, question: string): Promise<boolean> {
    this.askedKeys.add(key);
    const answer = this.commandLineAnswers.get(key);
    return answer === undefined ? askYesOrNo(question) : answer === value;
  }

  /** @param key the argument, such as `source.stop` */
  async askForSetting(key: string, question: string): Promise<string> {
    this.askedKeys.add(key);
    const answer = this.commandLineAnswers.get(key) ?? (await promptUser(`${key}, ${question}: `));
    if (answer === "") this.answerProblems.push(answerMissingProblem(key, question));
    return answer;
  }

  /**
   * Repeats the question until `check` accepts the answer. An invalid answer from the command line is one of the
   * {@link problems}.
   */
  async askUntilValid(
    key: string,
    question: string,
    check: (answer: string) => Promise<Problem | undefined>,
  ): Promise<void> {
    for (;;) {
      const answer = await this.askForSetting(key, question);
      // `askForSetting` has already recorded an empty answer as a problem.
      const problem = answer === "" ? undefined : await check(answer);
      if (!problem) return;
      if (this.commandLineAnswers.has(key)) {
        this.answerProblems.push(problem);
        return;
      }
      this.logProblem(problem);
    }
  }

  logProblem(problem: Problem): void {
    this.log(formatProblems([problem]).join("\n"));
  }

  /** @returns undefined without a terminal, and `suggested` for an empty answer */
  async askWithSuggestion(question: string, suggested: string): Promise<string | undefined> {
    if (!process.stdin.isTTY) return undefined;
    return (await promptUser(`${question} [${suggested}]: `)) || suggested;
  }

  /** A password must not be on the command line, so without a terminal it comes from the environment. */
  async askForSudoPassword(host: string): Promise<string> {
    const password =
      process.env["PULUMI_ZOOKEEPER_SUDO_PASSWORD"] ??
      (await promptUser(`The password for sudo on ${host}: `, readSecret));
    if (password === "") throw new Refusal([sudoPasswordMissingProblem(host)]);
    return password;
  }

  /** The questions without a valid answer, and the `--set` options that answer no question. */
  get problems(): Problem[] {
    const unasked = [...this.commandLineAnswers.keys()].filter((key) => !this.askedKeys.has(key));
    return [...this.answerProblems, ...unasked.map((key) => answerUnusedProblem(key, [...this.askedKeys]))];
  }
}

/** Splits at the first `=`. A text without one is both the key and the value. */
function splitKeyAndValue(text: string): [key: string, value: string] {
  const position = text.indexOf("=");
  return position === -1 ? [text, text] : [text.slice(0, position), text.slice(position + 1)];
}

async function askYesOrNo(question: string): Promise<boolean> {
  return /^y(es)?$/i.test(await promptUser(`${question} [y/N] `));
}

let lastAnswer: Promise<unknown> = Promise.resolve();

/**
 * Waits for the earlier questions, because concurrent logins share one terminal.
 * @returns an empty string if stdin is not a terminal or is closed
 */
function promptUser(question: string, read = readVisibleAnswer): Promise<string> {
  const answer = lastAnswer.then(() => (process.stdin.isTTY ? read(toPrintableLine(question)) : ""));
  lastAnswer = answer.catch(() => undefined);
  return answer;
}

async function readVisibleAnswer(question: string): Promise<string> {
  const lines = createInterface({ input: process.stdin, output: process.stdout });
  return (await readOneLine(lines, question)).trim();
}

/** Readline echoes what is typed to its output. So that output is discarded, and we print the question ourselves. */
async function readSecret(question: string): Promise<string> {
  const discarded = new Writable({ write: (_chunk, _encoding, done) => done() });
  const lines = createInterface({ input: process.stdin, output: discarded, terminal: true });
  process.stdout.write(question);
  try {
    return await readOneLine(lines, question);
  } finally {
    process.stdout.write("\n");
  }
}

/** Closes `lines` afterwards. Returns an empty string if the input ends before a line does. */
async function readOneLine(lines: Interface, question: string): Promise<string> {
  try {
    const endOfInput = new Promise<string>((resolve) => lines.once("close", () => resolve("")));
    return await Promise.race([lines.question(question), endOfInput]);
  } finally {
    lines.close();
  }
}

const sudoPasswordMissingProblem = defineProblem("init-sudo-password-missing", (where: string) => ({
  where,
  message: "sudo asks for a password on this host, and init has no terminal in which to ask you for it.",
  fix: "Run init again in a terminal, or with the password in the environment variable PULUMI_ZOOKEEPER_SUDO_PASSWORD.",
}));

const answerMissingProblem = defineProblem("init-answer-missing", (where: string, question: string) => ({
  where,
  message: `init cannot detect this setting on the hosts, and has no terminal in which to ask for it. It is ${question}.`,
  fix: `Run init again in a terminal, or with --set ${quote(`${where}=…`)}.`,
}));

const answerUnusedProblem = defineProblem("init-answer-unused", (key: string, asked: readonly string[]) => ({
  where: `--set ${key}`,
  message:
    "this answers a question that init did not ask. " +
    `It has ${asked.length > 0 ? `asked for ${asked.join(", ")}` : "found everything by itself"}.`,
  fix: "Leave it out. You can add any setting to the file afterwards.",
}));
