#!/usr/bin/env node
/** The program `pulumi-resource-zookeeper`, which Pulumi starts for programs in other languages than TypeScript. */
import "./as-plugin";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { main } from "@pulumi/pulumi/provider";
import * as lifecycles from "../../providers/server";
import { createPluginProvider } from "./provider";

// This file runs in dist/cli/plugin of the package. The schema is in cli/plugin, beside the sources.
const packageRoot = join(__dirname, "../../..");
const { version } = JSON.parse(readFileSync(join(packageRoot, "package.json"), "utf8")) as {
  version: string;
};
const schema = readFileSync(join(packageRoot, "cli/plugin/schema.json"), "utf8");

void main(createPluginProvider(lifecycles, { version, schema }), process.argv.slice(2));
