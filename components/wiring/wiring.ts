/**
 * Lets a resource learn about the resources that are constructed from it. An ensemble needs its migration's source, and a
 * migration its repointings, although Pulumi's outputs flow only the other way.
 */
import { defineProblem, formatProblems, type Problem } from "../../core/engine/errors";
import * as pulumi from "./sdk";

/** The resources that refer to one resource, whose registration waits for them until the event loop's next turn. */
export class Dependents<Dependent> {
  readonly all: Promise<readonly Dependent[]>;
  private added: Dependent[] | undefined = [];

  /** @param owner the name of the resource that they refer to */
  constructor(private readonly owner: string) {
    this.all = new Promise((resolve) =>
      setImmediate(() => {
        resolve(this.added ?? []);
        this.added = undefined;
      }),
    );
  }

  /** @throws RunError if the owner has been registered already */
  add(name: string, dependent: Dependent): void {
    if (!this.added) throwIfProblems([constructedLateProblem(name, this.owner)]);
    this.added?.push(dependent);
  }
}

const constructedLateProblem = defineProblem("resource-constructed-late", (where: string, owner: string) => ({
  where,
  message:
    `this resource is constructed after ${owner} has been sent to Pulumi. ` +
    "The ensemble, its migration and their repointings affect each other, and must be constructed together.",
  fix: "Move any await before the ensemble, and pass outputs as arguments instead of constructing a resource in apply.",
}));

/**
 * Refuses `ignoreChanges` on the resources of a migration. Each has a copy of the others' arguments, which Pulumi would
 * not hold back with the original.
 */
export function checkIgnoredChanges(name: string, ignored: readonly string[] = []): Problem[] {
  return ignored.length > 0 ? [ignoredChangesProblem(name, ignored)] : [];
}

const ignoredChangesProblem = defineProblem(
  "ignore-changes-unsupported",
  (where: string, ignored: readonly string[]) => ({
    where,
    message:
      `ignoreChanges for ${ignored.join(", ")} is not supported until the migration is finalized. ` +
      "The ensemble, the migration and its ConsumerRepoint resources share these values, and would disagree about them.",
    fix: "Remove that option, and keep the old values in the arguments instead.",
  }),
);

/**
 * Refuses `replaceWith`. If the other resource is deleted before it is replaced, Pulumi deletes ours before it has called
 * `check`, and the provider cannot tell that from `pulumi destroy`.
 */
export function checkReplaceWith(name: string, { replaceWith = [] }: pulumi.ResourceOptions = {}): Problem[] {
  return replaceWith.length > 0 ? [replaceWithProblem(name)] : [];
}

const replaceWithProblem = defineProblem("replace-with-unsupported", (where: string) => ({
  where,
  message:
    "the option replaceWith is not supported. Pulumi may delete this resource first, which rolls back or uninstalls.",
  fix: "Use dependsOn instead. To repair a host that was rebuilt, run pulumi up --refresh.",
}));

/** @throws RunError without a stack trace, unless the list is empty */
export function throwIfProblems(problems: readonly Problem[]): void {
  if (problems.length === 0) return;
  const text = formatProblems(problems).join("\n");
  // Some versions of the SDK print the stack of a RunError that a promise was rejected with.
  throw Object.assign(new pulumi.RunError(text), { stack: text });
}

/** Whether the value is an output or a promise. */
export function isDeferred(value: unknown): value is pulumi.Output<unknown> | Promise<unknown> {
  return pulumi.Output.isInstance(value) || value instanceof Promise;
}

/**
 * Like `apply`, but a plain input gives a plain result. As an output, the whole result would be secret or unknown if any
 * part of it is.
 */
export function mapInput<Value, Result>(
  input: pulumi.Input<Value>,
  transform: (value: Value) => Result,
): pulumi.Input<Result> {
  return isDeferred(input)
    ? pulumi.output(input).apply((value) => transform(value as Value))
    : transform(input);
}

/** Reads an output with the SDK's internal `promise`, because `apply` never calls back while a part of it is unknown. */
export function readOutput(output: unknown): Promise<unknown> {
  return (output as { promise(withUnknowns: boolean): Promise<unknown> }).promise(true);
}
