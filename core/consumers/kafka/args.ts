/** The arguments of a Kafka consumer: the brokers of a cluster that keeps its metadata in ZooKeeper. */
import { z } from "zod";
import { absolutePath, serviceCommand, shortName } from "../../arguments/fields";
import { genericSchema } from "../generic/args";

const { hosts, secure, after, runAs, process, unit, ignoredOverrides, writers } = genericSchema.shape;

export const MAIN_CLASS = "kafka.Kafka";

export const kafkaSchema = z
  .strictObject({
    kind: z.literal("kafka").describe("what the consumer is"),
    name: shortName
      .default("kafka")
      .describe("the name of the consumer in plans and journals")
      .meta({ examples: ["logs"] }),
    hosts: hosts.meta({ examples: ["{ kafka1: { connection: { host: 192.0.2.61 } } }"] }),
    secure,
    after,
    configPath: absolutePath
      .describe("the file that has zookeeper.connect, the same path on every broker")
      .meta({ namesFiles: true, examples: ["/etc/kafka/server.properties"] }),
    restart: serviceCommand
      .describe("the command that shuts a broker down in order and starts it, or starts it if it is stopped")
      .meta({ examples: ["systemctl restart kafka"] }),
    stop: serviceCommand
      .describe("the command that stops a broker on its own host")
      .meta({ examples: ["systemctl stop kafka"] }),
    healthTimeoutSeconds: z
      .number()
      .positive()
      .default(600)
      .describe(
        "the seconds until a broker must be connected, and again until no partition is under-replicated",
      )
      .meta({ mark: "correctable" }),
    runAs,
    process: process
      .unwrap()
      .default(MAIN_CLASS)
      .describe("the brokers' main class, or one whole argument of their command line")
      .meta({ mark: "correctable" }),
    unit: unit.meta({ examples: ["kafka"] }),
    ignoredOverrides,
    acceptUnavailableTopics: z
      .array(z.string().regex(/^[\w.*-]+$/, "a topic's name, in which * stands for any characters"))
      .optional()
      .describe(
        "the topics that may be offline, or refuse writes with acks=all, while a broker restarts; * stands for any characters",
      )
      .meta({ mark: "correctable", examples: ["[scratch, logs-*]"] }),
    writers,
  })
  .meta({ title: "Kafka" });

export type KafkaArgs = z.output<typeof kafkaSchema>;
