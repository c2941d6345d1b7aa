/**
 * Imports point one way. A folder imports only from the lines of its list below its own.
 *
 * A product that opened its own connections, or a plan that could look at a host, could no longer be tested with a
 * host made of a map, and what a reviewer reads would no longer be what is carried out.
 */
const TOP_LAYERS = [["cli"], ["stacks"], ["components"], ["providers"], ["core"]];

const CORE_LAYERS = [
  ["resources"],
  ["migration"],
  ["consumers"],
  ["zookeeper"],
  ["journal", "monitoring", "report"],
  ["host", "arguments"],
  ["engine", "editors"],
];

/** The same within core/migration/. */
const MIGRATION_LAYERS = [["operations"], ["review"], ["session"], ["plan"], ["preflight"], ["state"]];

/** The same within core/zookeeper/. */
const ZOOKEEPER_LAYERS = [
  ["steps"],
  ["relay", "tree"],
  ["observation"],
  ["server"],
  ["security"],
  ["discovery"],
  ["config"],
  ["protocol"],
];

/** The same within core/zookeeper/steps/. A step may read the result of a step on a lower line. */
const STEP_LAYERS = [
  ["install", "forwarding", "tree", "finalize"],
  ["cutover", "verify", "undo"],
  ["tail"],
  ["fence"],
  ["service"],
  ["seed"],
  ["definition"],
];

/** Forbids each folder below `root` to import from its own line, except itself, and from the lines above. */
function orderFolders(root, layers, exceptions = {}) {
  return layers.flatMap((line, index) =>
    line.flatMap((folder) => {
      const forbidden = layers
        .slice(0, index + 1)
        .flat()
        .filter((other) => other !== folder);
      if (forbidden.length === 0) return [];
      return {
        name: `only-downwards-from-${root}${folder}`.replaceAll("/", "-"),
        severity: "error",
        from: { path: `^${root}${folder}/` },
        to: { path: forbidden.map((other) => `^${root}${other}/`), pathNot: exceptions[folder] ?? [] },
      };
    }),
  );
}

module.exports = {
  forbidden: [
    {
      name: "no-cycles",
      severity: "error",
      from: {},
      to: { circular: true },
    },
    // `destroy` and `refresh` do not run the program, so the provider reads the stack's configuration itself.
    ...orderFolders("", TOP_LAYERS, { providers: ["^stacks/current-settings\\.ts$"] }),
    ...orderFolders("core/", CORE_LAYERS),
    ...orderFolders("core/migration/", MIGRATION_LAYERS),
    ...orderFolders("core/zookeeper/", ZOOKEEPER_LAYERS),
    ...orderFolders("core/zookeeper/steps/", STEP_LAYERS),
    {
      name: "nothing-imports-the-program",
      severity: "error",
      from: { pathNot: "^test/" },
      to: { path: "^index\\.ts$" },
    },
    {
      name: "no-loose-files",
      severity: "error",
      from: {},
      to: { path: "^core/((migration|zookeeper)/)?[^/]+$" },
    },
    {
      name: "data-directory-knows-no-server",
      severity: "error",
      from: { path: "^core/zookeeper/server/data/" },
      to: { path: "^core/zookeeper/server/[^/]+$" },
    },
    {
      name: "host-and-arguments-know-only-errors",
      severity: "error",
      from: { path: "^core/(host|arguments)/" },
      to: { path: "^core/(engine|editors)/", pathNot: "^core/engine/errors\\.ts$" },
    },
    {
      name: "only-migration-opens-hosts",
      comment:
        "anyone who opens a host also has to close it, and to hold its lock: core/migration/session/runtime.ts does",
      severity: "error",
      from: {
        path: "^(core|cli|components|providers|stacks|index)",
        pathNot: "^core/(migration|host/ssh)/",
      },
      // Whether a connection can be right is judged without making one, and a host's key is shown before anybody logs in.
      to: { path: "^core/host/ssh/", pathNot: "/(login|ways-in|host-key|shown-key)\\.ts$" },
    },
    {
      name: "products-see-only-the-host-interface",
      severity: "error",
      from: { path: "^core/(zookeeper|consumers|monitoring|journal)/" },
      to: { path: "^core/host/(ssh/|direct|local\\.ts$)" },
    },
    {
      name: "only-the-client-dials-zookeeper",
      comment: "everything else asks a Server, so that TLS and logins are added in one place",
      severity: "error",
      from: {
        path: "^core/",
        pathNot: "^core/zookeeper/(protocol/|server/(remote-server|ask-server|stopped)\\.ts$)",
      },
      to: {
        path: "^core/zookeeper/(server/ask-server|protocol/four-letter-words/ask|protocol/client/(connect|session))\\.ts$",
      },
    },
    {
      name: "plans-are-pure",
      comment: "same facts, same plan: no transport, no clock, nothing of the machine that plans",
      severity: "error",
      from: { path: "^core/(.*/plan|migration/plan/(shared-stages|live|snapshot|tree))\\.ts$" },
      to: {
        path: [
          "^core/host/(?!contract\\.ts$)",
          "^core/zookeeper/protocol/(client|four-letter-words)/",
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
