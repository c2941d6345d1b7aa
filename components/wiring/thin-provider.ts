/**
 * The provider that Pulumi stores as text in its state. All that it does is to call the installed package.
 *
 * If the whole code were stored, `pulumi destroy` could run code that is years old. This text rarely changes, and always
 * runs the installed version.
 *
 * The text is evaluated without a file name. So the package is searched for from the directory of the Pulumi program:
 * in its node_modules, or by its own name in this repository.
 */
import type * as modules from "node:module";
import type * as pulumi from "@pulumi/pulumi";

type Methods = Required<
  Pick<pulumi.dynamic.ResourceProvider, "check" | "diff" | "create" | "update" | "read" | "delete">
>;

type Name = "ensemble" | "migration" | "monitoring" | "repoint";

/** @param name of the lifecycle in `providers/server` */
export function thinProvider(name: Name): Methods {
  return {
    check: (olds, news) => installed()[name].check(olds, news),
    diff: (id, olds, news) => installed()[name].diff(id, olds, news),
    create: (inputs) => installed()[name].create(inputs),
    update: (id, olds, news) => installed()[name].update(id, olds, news),
    read: (id, props) => installed()[name].read(id, props),
    delete: (id, props) => installed()[name].delete(id, props),
  };
}

/**
 * Loads the installed package. Pulumi serializes this function along with the methods, so its name is part of the
 * stored text. pnpm keeps transitive dependencies in `node_modules/.pnpm`.
 */
function installed(): Readonly<Record<Name, Methods>> {
  const { createRequire } = require("module") as typeof modules;
  const program = createRequire(`${process.cwd()}/`);
  const folders = (program.resolve.paths("pulumi-zookeeper") ?? []).map((folder) => `${folder}/.pnpm`);
  const server = "pulumi-zookeeper/dist/providers/server";
  let path: string;
  try {
    path = program.resolve(server, { paths: [process.cwd(), ...folders] });
  } catch {
    // A revert of the whole program may have removed the package too. Pulumi prints an error's stack, so it has none.
    const message =
      `pulumi-zookeeper is not installed in ${process.cwd()}, so this resource was not changed. ` +
      "Deleting it, which may roll back, needs the package. Install it again, and run the same command.";
    throw Object.assign(new Error(message), { stack: "" });
  }
  return program(path) as Readonly<Record<Name, Methods>>;
}
