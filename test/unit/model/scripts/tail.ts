/** Models of the scripts that copy the tail of the log. */
import { removeEarlierTailScript } from "../../../../core/zookeeper/steps/tail/copy-log-tail";
import { modelScript } from "../script-models";

modelScript(removeEarlierTailScript, ({ disk }, { versionDir, keepPattern }) => {
  // The shell pattern has only literal text and a character class, so it also works as a regular expression.
  const kept = new RegExp(`^${keepPattern}$`);
  for (const name of disk.list(versionDir))
    if (name.startsWith("log.") && !kept.test(name)) disk.remove(`${versionDir}/${name}`);
});
