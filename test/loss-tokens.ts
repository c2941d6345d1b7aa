/** Reads the tokens for `acceptLoss` from what a command has printed, as an operator does. */

export interface LossOffer {
  readonly setting: "options.acceptLoss" | "target.acceptLoss";
  readonly token: string;
  /** The sentences that name the loss. */
  readonly description: string;
}

const OFFER =
  /(The (?:source|target) would continue (?:(?!would continue).)*?) To accept this: (?:pulumi config set active \w+ && )?pulumi config set --path (\S+) (?:\w+,)*(\w{8})/g;

export function listLossOffers(printed: string | undefined = ""): LossOffer[] {
  return [...printed.replace(/\s+/g, " ").matchAll(OFFER)].map(
    ([, description = "", setting, token = ""]) => ({
      setting: setting as LossOffer["setting"],
      token,
      description,
    }),
  );
}

/** @throws if no token was printed */
export function readLossTokens(printed: string | undefined): string[] {
  const tokens = [...new Set(listLossOffers(printed).map(({ token }) => token))];
  if (tokens.length === 0) throw new Error(`expected a token for acceptLoss in: ${printed}`);
  return tokens;
}

/** Returns the tokens in the error with which the operation fails. */
export function readRefusedTokens(operation: Promise<unknown>): Promise<string[]> {
  return operation.then(
    () => readLossTokens("an operation that has succeeded"),
    (error: Error) => readLossTokens(error.message),
  );
}
