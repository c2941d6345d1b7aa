/**
 * The parts of Pulumi's SDK that the resources use.
 *
 * Pulumi has loaded these modules before it runs a program. The SDK's index would add the TypeScript compiler, npm's
 * installer and the Automation API, which take longer to load than all of this package.
 */
import * as config from "@pulumi/pulumi/runtime/config";

export { RunError } from "@pulumi/pulumi/errors";
export { getProject, getStack } from "@pulumi/pulumi/metadata";
export {
  all,
  containsUnknowns,
  isSecret,
  isUnknown,
  Output,
  output,
  secret,
  type Input,
  type Inputs,
  type OutputInstance,
} from "@pulumi/pulumi/output";
export {
  ComponentResource,
  createUrn,
  CustomResource,
  mergeOptions,
  Resource,
  type ComponentResourceOptions,
  type CustomResourceOptions,
  type ResourceOptions,
} from "@pulumi/pulumi/resource";
export { allConfig } from "@pulumi/pulumi/runtime/config";
export { isRpcSecret, unwrapRpcSecret } from "@pulumi/pulumi/runtime/rpc";
export { isDryRun } from "@pulumi/pulumi/runtime/settings";
export { getStackResource } from "@pulumi/pulumi/runtime/stack";

/** Whether a key such as `project:target` has a secret anywhere in its value. The SDK exports this without declaring it. */
export const { isConfigSecret } = config as unknown as { readonly isConfigSecret: (key: string) => boolean };
