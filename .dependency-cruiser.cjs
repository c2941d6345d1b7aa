/**
 * Imports point one way. A folder imports only from the lines of LAYERS below its own.
 *
 * A product that opened its own connections, or a plan that could look at a host, could no longer be tested with a
 * host made of a map, and what a reviewer reads would no longer be what is carried out.
 */
const LAYERS = [
  ["cli/"],
  ["stacks/"],
  ["components/"],
  ["providers/"],
  ["core/resources/"],
  ["core/migration/"],
  ["core/consumers/"],
  ["core/zookeeper/"],
  ["core/journal/", "core/monitoring/", "core/report/"],
  ["core/transports/", "core/arguments/"],
  ["core/engine/", "core/editors/"],
];

/**
 * The same within core/migration/. The last line is what all of it shares. The files that are not listed, such as
 * migration.ts and preview.ts, are above all lines.
 */
const MIGRATION = [
  "reports/",
  "repoint/",
  "(install|lost-data|removed-data)\\.ts$",
  "verification\\.ts$",
  "session/",
  "decide/",
  "handlers\\.ts$",
  "finalize/",
  "plan/",
  "strategies/",
  "preflight/",
  "(args|consumers|context|history|route|sides)\\.ts$",
].map((part) => `^core/migration/${part}`);

const PRODUCTS = "^core/(zookeeper|consumers|monitoring)/";
/**
 * Clients of one protocol each, and what a kernel tells: they work through a host that they are handed. Beside them, how
 * people write paths of their own machine.
 */
const PROTOCOLS =
  "^core/transports/(http|sockets|programs|look|listen|deadline|dial-within|quote|local-path|reachable|safe-paths)";

module.exports = {
  forbidden: [
    {
      name: "no-cycles",
      severity: "error",
      from: {},
      to: { circular: true },
    },
    ...LAYERS.flatMap((line, at) =>
      line.map((folder) => ({
        name: `only-downwards-from-${folder.replaceAll("/", "-").slice(0, -1)}`,
        severity: "error",
        from: { path: `^${folder}` },
        to: {
          path: [
            "^index\\.ts$",
            ...LAYERS.slice(0, at + 1).flatMap((above) =>
              above.filter((one) => one !== folder).map((one) => `^${one}`),
            ),
          ],
          // `destroy` and `refresh` do not run the program, so the provider reads the stack's configuration itself.
          pathNot: folder === "providers/" ? ["^stacks/current-settings\\.ts$"] : [],
        },
      })),
    ),
    ...MIGRATION.map((part, at) => ({
      name: "only-downwards-in-migration",
      severity: "error",
      from: { path: part },
      to: { path: "^core/migration/", pathNot: MIGRATION.slice(at) },
    })),
    {
      name: "no-loose-file-in-core",
      severity: "error",
      from: {},
      to: { path: "^core/[^/]+$" },
    },
    {
      name: "transports-and-arguments-know-only-errors",
      severity: "error",
      from: { path: "^core/(transports|arguments)/" },
      to: { path: "^core/(engine|editors)/", pathNot: "^core/engine/errors\\.ts$" },
    },
    {
      name: "journal-sees-the-contract",
      severity: "error",
      from: { path: "^core/journal/" },
      to: { path: "^core/transports/", pathNot: "^core/transports/(contract|safe-paths)\\.ts$" },
    },
    {
      name: "only-migration-makes-transports",
      comment:
        "anyone who opens a host also has to close it, and to hold its lock: core/migration/session/runtime.ts does",
      severity: "error",
      from: {
        path: "^(core|cli|components|providers|stacks|index)",
        pathNot: "^core/(migration|transports/ssh)/",
      },
      // Whether a connection can be right is judged without making one, and a host's key is shown before anybody logs in.
      to: { path: "^core/transports/ssh/", pathNot: "/(login|ways-in|host-key|shown-key)\\.ts$" },
    },
    {
      name: "products-see-the-contract",
      severity: "error",
      from: { path: PRODUCTS },
      to: { path: "^core/transports/", pathNot: ["^core/transports/contract\\.ts$", PROTOCOLS] },
    },
    {
      name: "only-the-client-dials-zookeeper",
      comment: "everything else asks a Server, so that TLS and logins are added in one place",
      severity: "error",
      from: { path: "^core/", pathNot: "^core/zookeeper/(client/|service/stopped\\.ts$)" },
      to: { path: "^core/zookeeper/client/(ask-server|fourlw/ask|zkwire/(connect|session))\\.ts$" },
    },
    {
      name: "plans-are-pure",
      comment: "same facts, same plan: no transport, no clock, nothing of the machine that plans",
      severity: "error",
      from: { path: "^core/.*/plan\\.ts$" },
      to: {
        path: [
          "^core/transports/(?!contract\\.ts$)",
          "^core/zookeeper/client/",
          "^(node:)?(fs|net|http|https|child_process|os|timers|process|perf_hooks)",
          "/(probe|query|wait)\\.ts$",
        ],
      },
    },
    {
      name: "only-the-top-knows-pulumi",
      severity: "error",
      from: { path: "^(core|scripts|test/lab|test/bench)/" },
      to: { path: "node_modules/@pulumi/" },
    },
    {
      name: "product-code-imports-what-it-ships-with",
      severity: "error",
      from: {
        path: "^(core|cli|components|providers|stacks|index)",
        // Runs only in a clone. As a dependency, @pulumi/command would make Pulumi fetch its plugin for every user.
        pathNot: "^stacks/install-java\\.ts$",
      },
      to: {
        dependencyTypes: ["npm-dev", "npm-no-pkg", "unknown", "undetermined"],
        // Listed twice on purpose: what the user brings is also what the tests run with.
        dependencyTypesNot: ["npm-peer"],
        pathNot: "node_modules/@types/",
      },
    },
    {
      name: "product-code-stands-without-its-checkout",
      severity: "error",
      from: { path: "^(core|cli|components|providers|stacks|index)" },
      to: { path: "^(scripts|test)/" },
    },
    {
      name: "tests-keep-nothing-alive",
      comment: "what only tests reach is deleted, or stands in test/",
      severity: "error",
      from: { path: "^(index\\.ts|(cli|components|providers|stacks|test/lab|test/bench|test/chaos)/)" },
      to: { path: "^core/", pathNot: "\\.d\\.ts$", reachable: false },
    },
    {
      name: "nothing-unresolved",
      severity: "error",
      from: {},
      to: { couldNotResolve: true },
    },
  ],
  options: {
    doNotFollow: { path: "node_modules" },
    tsPreCompilationDeps: true,
    tsConfig: { fileName: "tsconfig.json" },
    enhancedResolveOptions: {
      exportsFields: ["exports"],
      conditionNames: ["import", "require", "node", "types"],
    },
  },
};
