/**
 * One project per kind of test, so that `npm run test:unit` never opens a socket. The tiers are in scripts/tiers/.
 *
 * The time limits are generous, to allow for slow machines. Hangs are caught earlier by the polling helpers, which time
 * out with a message that names the unmet condition.
 */
const MINUTE = 60_000;

const ON_LAB = "<rootDir>/test/e2e/harness/environment.ts";

/** Node can `require` these ES modules, but Jest's own loader does so only with an experimental flag, so swc converts them. */
const ES_MODULE_PACKAGES = "@rgrove/parse-xml|commander|fast-check|preact";

const common = {
  transformIgnorePatterns: [`/node_modules/(?!(${ES_MODULE_PACKAGES})/)`],
  transform: {
    "/node_modules/.+\\.m?js$": ["@swc/jest", { jsc: { target: "esnext" } }],
    "^.+\\.ts$": ["@swc/jest", { jsc: { target: "esnext" } }],
    "^.+\\.tsx$": [
      "@swc/jest",
      {
        jsc: {
          target: "esnext",
          parser: { syntax: "typescript", tsx: true },
          transform: { react: { runtime: "automatic", importSource: "preact" } },
        },
      },
    ],
  },
};

module.exports = {
  // For `npm run coverage`. V8 collects coverage natively, so the code under test is not instrumented.
  coverageProvider: "v8",
  collectCoverageFrom: ["{cli,components,core,providers,stacks}/**/*.{ts,tsx}"],
  coverageReporters: ["text-summary", "lcov"],
  projects: [
    { name: "unit", limit: MINUTE },
    { name: "contract", limit: MINUTE },
    { name: "journeys", limit: 30 * MINUTE, environment: ON_LAB, matched: "test/e2e/*/*.test.ts" },
  ].map(({ name, limit, environment = "node", matched = `test/${name}/**/*.test.ts` }) => ({
    ...common,
    displayName: name,
    testEnvironment: environment,
    globals: { TIME_LIMIT_MS: limit },
    setupFilesAfterEnv: ["<rootDir>/test/time-limit.ts"],
    testMatch: [`<rootDir>/${matched}`],
  })),
};
