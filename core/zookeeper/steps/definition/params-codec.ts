/**
 * Converts between the params that a step stores and the values that its methods work with.
 *
 * A step acts on a _subject_, such as `{ server }`, which JSON cannot hold. The step therefore stores _keys_, which are names by
 * which the subject can be found again. The keys share one flat object with the step's own params. For example, the step that
 * starts a server stores `{ side: "target", opens: true }`, where `side` is a key and `opens` is its own param.
 *
 * One process plans the steps, and another may run them. In between they are in the journal, which root on any host can write.
 * So the params are validated whenever they are read, and the subject always comes from the current arguments.
 */
import { z } from "zod";
import { omitUndefined } from "../../../engine/json";
import type { JsonObject } from "../../../engine/step";
import type { Arguments } from "./runtime";
import type { Scope, StoredStep } from "./step-types";
import { parseJournalValue } from "./stored-values";

type ObjectSchema<Value> = z.ZodObject & z.ZodType<Value>;

export class ParamsCodec<Keys extends z.ZodRawShape, Subject extends object, Params> {
  private readonly ownSchema: ObjectSchema<Params>;
  /** Accepts the keys together with the own params, and rejects any other field. */
  readonly storedSchema: z.ZodObject;

  /**
   * @param scope converts between a subject and its keys
   * @param ownSchema undefined for a kind of step that has no params of its own
   */
  constructor(
    private readonly scope: Scope<Keys, Subject>,
    ownSchema: ObjectSchema<Params> | undefined,
  ) {
    this.ownSchema = (ownSchema ?? z.object({})) as ObjectSchema<Params>;
    this.storedSchema = z.strictObject({ ...scope.keySchema.shape, ...this.ownSchema.shape });
  }

  /** Returns the params to store. Invalid params fail here, during planning, rather than when the journal is read back. */
  encode(subject: Subject, params: Params): JsonObject {
    const stored = this.storedSchema.parse({ ...this.scope.toKeys(subject), ...params });
    return omitUndefined(stored) as JsonObject;
  }

  /**
   * Returns the subject and the own params of a stored step, as in `{ server, params: { opens: true } }`.
   * @throws MigrationError if the params are invalid, or if the arguments no longer contain the subject
   */
  decode(step: StoredStep, args: Arguments): Subject & { readonly params: Params } {
    const stored = parseJournalValue(
      this.storedSchema,
      step.params,
      `the params of ${JSON.stringify(step.id)}`,
    );
    // The object is valid now. The two narrower schemas only split it, because each drops the fields that it does not know.
    const keys = this.scope.keySchema.parse(stored);
    const subject = this.scope.fromKeys(keys, args, step.host);
    return { ...subject, params: this.ownSchema.parse(stored) };
  }

  /** Returns the step's own params, or undefined if there is no step or its params are invalid. */
  findOwnParams(step: StoredStep | undefined): Params | undefined {
    return this.ownSchema.safeParse(step?.params).data;
  }
}
