/**
 * Serves the resources to Python, Go, .NET, Java and YAML. Every call runs the same code as a dynamic resource in a
 * TypeScript program. Only the secrets in the properties are wrapped differently.
 */
import type { Provider } from "@pulumi/pulumi/provider";
import type { Lifecycle, Properties } from "../../core/resources/lifecycle";
import { MigrationError } from "../../core/engine/errors";
import { plainError, REVIEWING } from "../../core/resources/lifecycle";
import { migrationSchema, repointSchema } from "../../core/migration/state/schema";
import { monitoringSchema } from "../../core/resources/monitoring-args";
import { ensembleSchema } from "../../core/zookeeper/config/args";
import { construct } from "./construct";
import type { Wrapped } from "./secrets";
import { unwrap, wrap } from "./secrets";

const NO_IMPORT =
  "import: found no arguments, and the SSH logins cannot be read from the hosts. Nothing was changed. Write the resource " +
  "into your program, with the arguments that it was made with, and run pulumi up: it takes over what is there.";

interface Served {
  readonly lifecycle: Lifecycle;
  readonly schema: unknown;
}

export interface Lifecycles {
  readonly ensemble: Lifecycle;
  readonly migration: Lifecycle;
  readonly monitoring: Lifecycle;
  readonly repoint: Lifecycle;
}

export interface Package {
  readonly version: string;
  /** The text of `schema.json`. */
  readonly schema: string;
}

/** @returns the provider that Pulumi's SDK serves to the engine */
export function providerOf(lifecycles: Lifecycles, { version, schema }: Package): Provider {
  const served: Readonly<Record<string, Served>> = {
    ZooKeeperEnsemble: { lifecycle: lifecycles.ensemble, schema: ensembleSchema },
    ZkDataMigration: { lifecycle: lifecycles.migration, schema: migrationSchema },
    ConsumerRepoint: { lifecycle: lifecycles.repoint, schema: repointSchema },
    ZooKeeperMonitoring: { lifecycle: lifecycles.monitoring, schema: monitoringSchema },
  };
  const find = (urn: string): Served => {
    const [type = ""] = /[^:]+$/.exec(urn.split("::")[2] ?? "") ?? [];
    const found = served[type];
    if (!found) throw new Error(`${urn}: there is no such resource in pulumi-zookeeper ${version}`);
    return found;
  };
  return {
    version,
    schema: JSON.stringify({ ...(JSON.parse(schema) as object), version }),
    construct,

    async check(urn, olds: Properties, news: Properties) {
      const { lifecycle, schema } = find(urn);
      const { inputs, failures } = await lifecycle.check(plain(olds), { ...reviewed(news), selfUrn: urn });
      return { inputs: wrap(inputs, { schema, came: news }), failures: [...failures] };
    },

    diff: (id, urn, olds: Properties, news: Properties) =>
      find(urn).lifecycle.diff(id, plain(olds), plain(news)),

    async create(urn, inputs: Properties) {
      const { lifecycle, schema } = find(urn);
      return answered(lifecycle.create(plain(inputs)), { schema, came: inputs });
    },

    async update(id, urn, olds: Properties, news: Properties) {
      const { lifecycle, schema } = find(urn);
      return answered(lifecycle.update(id, plain(olds), plain(news)), { schema, came: news });
    },

    async read(id, urn, kept: Properties = {}) {
      const { lifecycle, schema } = find(urn);
      if (Object.keys(kept).length === 0)
        throw plainError(new MigrationError("import-unsupported", NO_IMPORT));
      const { props } = await lifecycle.read(id, plain(kept));
      return { id, props: wrap(props, { schema, came: kept }) };
    },

    delete: (id, urn, kept: Properties) => find(urn).lifecycle.delete(id, plain(kept)),
  };
}

function plain(properties: Properties): Properties {
  return unwrap(properties) as Properties;
}

/**
 * The component tells its resources whether this is a preview. A standalone resource cannot know, so it always shows
 * the review information.
 */
function reviewed(news: Properties): Properties {
  return "selfUrn" in news ? plain(news) : { ...plain(news), [REVIEWING]: true };
}

/** Wraps the secrets in the result of a create or update, or in the partial state that a failure carries. */
async function answered<T extends { readonly outs: Properties }>(
  work: Promise<T>,
  wrapped: Wrapped,
): Promise<T> {
  try {
    const answer = await work;
    return { ...answer, outs: wrap(answer.outs, wrapped) };
  } catch (error) {
    if (error instanceof Error && "properties" in error) error.properties = wrap(error.properties, wrapped);
    throw error;
  }
}
