/**
 * Marks this process as the plugin. Import this file first, so that the resource classes register as plugin resources
 * rather than dynamic resources (see components/wiring/own-resource.ts).
 */
import { PLUGIN_MARKER } from "../../components/wiring/plugin-mark";

Reflect.set(globalThis, PLUGIN_MARKER, true);
