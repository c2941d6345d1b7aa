#!/usr/bin/env node
/** The program `pulumi-resource-zookeeper`, which Pulumi starts for programs in other languages than TypeScript. */
import "./as-plugin";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { main } from "@pulumi/pulumi/provider";
import * as lifecycles from "../../providers/server";
import { providerOf } from "./provider";

// This file runs in dist/cli/plugin of the package. The schema is in cli/plugin, beside the sources.
const top = join(__dirname, "../../..");
const { version } = JSON.parse(readFileSync(join(top, "package.json"), "utf8")) as { version: string };
const schema = readFileSync(join(top, "cli/plugin/schema.json"), "utf8");

void main(providerOf(lifecycles, { version, schema }), process.argv.slice(2));
