/**
 * Marks this process as the plugin. It must be imported first: then our resources are the plugin's own, see
 * providers/own-resource.ts.
 */
import { PLUGIN } from "../../providers/plugin-mark";

Reflect.set(globalThis, PLUGIN, true);
