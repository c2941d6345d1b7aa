/** Four-letter words: {@link ask} sends them, `parse…` reads the answers. Tests parse recorded answers. */
export { ask, type Answer, type AskOptions, type Word } from "./ask";
export { parseCons, parseMntr, parseSrvr, type Mntr, type Mode } from "./parse";
