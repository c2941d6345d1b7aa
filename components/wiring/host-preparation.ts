/**
 * Tells the provider whether other resources, such as new machines, have yet to prepare an ensemble's hosts. Until they
 * have, a preview only warns of what the hosts lack.
 */
import { isMap } from "../../core/arguments/schema-lookup";
import { isDeferred } from "./deferred";
import * as pulumi from "./sdk";

const HOST_ADDRESS_PATH = ["*", "connection", "host"];

/**
 * The internal input `preparedBy`: the ids of the resources that prepare the hosts, or undefined if the hosts exist
 * independently of the program. The provider never reads the ids. It asks only two questions:
 *
 * - Is the input present? Then the machines may be new, so an installation waits longer for them to boot.
 * - Is an id unknown? Then this is a preview, that resource does not exist yet, and the hosts may not be ready.
 */
type PreparedBy = pulumi.Input<string[]> | undefined;

/**
 * Tells a migration and its repointings whether the hosts of their target are ready. The value means nothing. The signal
 * is that a preview does not know the value for as long as other resources have yet to prepare the hosts.
 */
export type UnknownUntilPrepared = pulumi.Input<unknown>;

/** @param hosts the argument `hosts` as the program has passed it, in which any part may be an output */
export function buildPreparedBy(hosts: unknown, dependsOn: pulumi.ResourceOptions["dependsOn"]): PreparedBy {
  if (dependsOn !== undefined) return listResourceIds(dependsOn);
  // An address that is an output comes from a resource that creates the machine. Without `dependsOn` there is no id to
  // list, but the input must still be present.
  const areMachinesCreated = hasDeferredPart(hosts, HOST_ADDRESS_PATH);
  return areMachinesCreated ? [] : undefined;
}

function listResourceIds(
  dependsOn: NonNullable<pulumi.ResourceOptions["dependsOn"]>,
): pulumi.Output<string[]> {
  return pulumi.output(dependsOn).apply((resources) => {
    // A component has no id, and so does not count.
    const customResources = [resources]
      .flat()
      .filter((resource) => pulumi.CustomResource.isInstance(resource));
    return pulumi.all(customResources.map((resource) => resource.id));
  });
}

/**
 * Whether there is an output or a promise anywhere along a path into `value`.
 * @param path keys, of which `*` stands for every key
 */
function hasDeferredPart(value: unknown, path: readonly string[]): boolean {
  if (isDeferred(value)) return true;
  if (Array.isArray(value)) return value.some(isDeferred);
  const [key, ...remainingPath] = path;
  if (key === undefined || !isMap(value)) return false;
  const children = key === "*" ? Object.values(value) : [value[key]];
  return children.some((child) => hasDeferredPart(child, remainingPath));
}
