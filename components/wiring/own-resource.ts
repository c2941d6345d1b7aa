/**
 * The base class of our resources. In a TypeScript program they are dynamic resources, which need no plugin. In the
 * plugin for the other languages they are the plugin's own, because a dynamic resource needs the packages of a Node
 * project.
 */
import * as pulumi from "@pulumi/pulumi";
import { PLUGIN_MARKER } from "./plugin-mark";

type Dynamic = typeof pulumi.dynamic.Resource;

export const isPlugin = PLUGIN_MARKER in globalThis;

class PluginResource extends pulumi.CustomResource {
  constructor(...[, name, props, options, , type = ""]: ConstructorParameters<Dynamic>) {
    super(getTypeToken(type), name, props, options);
  }
}

const BaseResource: Dynamic = isPlugin ? PluginResource : pulumi.dynamic.Resource;

export abstract class OwnResource extends BaseResource {
  constructor(...[provider, name, props, options, module, type]: ConstructorParameters<Dynamic>) {
    // Creating first keeps the old resource in the state if its replacement fails. See also `keepIfDeclared`.
    super(provider, name, props, { ...options, deleteBeforeReplace: false }, module, type);
  }
}

/** The type as written in URNs. */
export function getTypeToken(name: string): string {
  return isPlugin ? `zookeeper:index:${name}` : `pulumi-nodejs:dynamic/${getModuleName(name)}:${name}`;
}

/** Names the module after the type, because Pulumi then hides the module, which leaves more room for progress lines. */
export function getModuleName(type: string): string {
  return type.charAt(0).toLowerCase() + type.slice(1);
}
