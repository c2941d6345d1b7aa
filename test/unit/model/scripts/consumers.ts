/** Models of the scripts that run on consumers' hosts. */
import { hasExited } from "../../../../core/consumers/steps/old-sessions";
import { modelScript } from "../script-models";

modelScript(hasExited, ({ cluster }, { pid }) => cluster.consumer.process?.pid !== pid);
