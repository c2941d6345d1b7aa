/** The program `pulumi-resource-zookeeper`, which Pulumi starts for programs in other languages than TypeScript. */
import "./as-plugin";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { main } from "@pulumi/pulumi/provider";
import { readPackageVersion } from "../../core/report/package-version";
import * as lifecycles from "../../providers/server";
import { createPluginProvider } from "./provider";

// This file runs in dist/cli/plugin of the package. The schema is in cli/plugin, beside the sources.
const schema = readFileSync(join(__dirname, "../../../cli/plugin/schema.json"), "utf8");

void main(createPluginProvider(lifecycles, { version: readPackageVersion(), schema }), process.argv.slice(2));
