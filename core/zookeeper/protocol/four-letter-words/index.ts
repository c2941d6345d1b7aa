/** Four-letter words: `ask.ts` sends them, `parse…` reads the answers. Tests parse recorded answers. */
export type { Answer, FourLetterWord } from "./ask";
export { parseCons, parseMntr, parseSrvr, type Mode } from "./parse";
