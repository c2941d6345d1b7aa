/** Renders the logging configuration of a server that this package installs, for `config-files.ts`. */
import type { EnsembleArgs } from "./args";
import { hasReleaseTrait } from "./releases";

interface LoggingOptions {
  /** Whether the server runs with `audit.enable`. */
  readonly isAudited: boolean;
}

/** Renders logback.xml for ZooKeeper 3.8 and later, which ignore log4j's file, and log4j.properties otherwise. */
export function renderLoggingConfig(
  args: EnsembleArgs,
  options: LoggingOptions,
): { name: string; lines: string[] } {
  const name = getLoggingFileName(args.version);
  const render = name === "logback.xml" ? renderLogbackXml : renderLog4jProperties;
  return { name, lines: render(args, options) };
}

export function getLoggingFileName(version: string): "logback.xml" | "log4j.properties" {
  return hasReleaseTrait(version, "logback") ? "logback.xml" : "log4j.properties";
}

const LOG_PATTERN = "%d{ISO8601} [myid:%X{myid}] - %-5p [%t:%C{1}@%L] - %m%n";

/**
 * The logger that reports at INFO which tree a server has loaded. Verifying a migration needs that log line, so this
 * logger stays at INFO whatever level is configured.
 */
const SNAPSHOT_LOAD_LOGGER = "org.apache.zookeeper.server.ZKDatabase";

/** Audit events are logged at INFO. They get their own file and level, so that `log4j.level` cannot turn them off. */
const AUDIT_LOGGER = "org.apache.zookeeper.audit";

const AUDIT_FILE = "zookeeper_audit.log";

const isInfoLevelDisabled = ({ log4j }: EnsembleArgs) => log4j.level === "WARN" || log4j.level === "ERROR";

/**
 * Renders log4j.properties. Neither this file nor logback.xml uses ${zookeeper.log.file}, because zkServer.sh builds
 * that name from the user and the host.
 */
function renderLog4jProperties(args: EnsembleArgs, { isAudited }: LoggingOptions): string[] {
  const { level, maxFileSize, maxBackupIndex } = args.log4j;
  const renderAppender = (name: string, file: string) => [
    `log4j.appender.${name}=org.apache.log4j.RollingFileAppender`,
    `log4j.appender.${name}.File=\${zookeeper.log.dir}/${file}`,
    `log4j.appender.${name}.MaxFileSize=${maxFileSize}`,
    `log4j.appender.${name}.MaxBackupIndex=${maxBackupIndex}`,
    `log4j.appender.${name}.layout=org.apache.log4j.PatternLayout`,
    `log4j.appender.${name}.layout.ConversionPattern=${LOG_PATTERN}`,
  ];
  const lines = [
    `zookeeper.root.logger=${level}, ROLLINGFILE`,
    `zookeeper.log.dir=${args.logDir}`,
    "log4j.rootLogger=${zookeeper.root.logger}",
  ];
  if (isInfoLevelDisabled(args)) lines.push(`log4j.logger.${SNAPSHOT_LOAD_LOGGER}=INFO`);
  lines.push(...renderAppender("ROLLINGFILE", "zookeeper.log"));
  if (isAudited) {
    lines.push(
      `log4j.logger.${AUDIT_LOGGER}=INFO, AUDITFILE`,
      `log4j.additivity.${AUDIT_LOGGER}=false`,
      ...renderAppender("AUDITFILE", AUDIT_FILE),
    );
  }
  return lines;
}

function renderLogbackXml(args: EnsembleArgs, { isAudited }: LoggingOptions): string[] {
  const { level, maxFileSize, maxBackupIndex } = args.log4j;
  const renderAppender = (name: string, file: string) => [
    `  <appender name="${name}" class="ch.qos.logback.core.rolling.RollingFileAppender">`,
    `    <file>${args.logDir}/${file}</file>`,
    `    <encoder><pattern>${LOG_PATTERN}</pattern></encoder>`,
    '    <rollingPolicy class="ch.qos.logback.core.rolling.FixedWindowRollingPolicy">',
    `      <fileNamePattern>${args.logDir}/${file}.%i</fileNamePattern>`,
    `      <maxIndex>${maxBackupIndex}</maxIndex>`,
    "    </rollingPolicy>",
    '    <triggeringPolicy class="ch.qos.logback.core.rolling.SizeBasedTriggeringPolicy">',
    `      <maxFileSize>${maxFileSize}</maxFileSize>`,
    "    </triggeringPolicy>",
    "  </appender>",
  ];
  const lines = ["<configuration>", ...renderAppender("ROLLINGFILE", "zookeeper.log")];
  if (isAudited) {
    lines.push(
      ...renderAppender("AUDITFILE", AUDIT_FILE),
      `  <logger name="${AUDIT_LOGGER}" level="INFO" additivity="false"><appender-ref ref="AUDITFILE" /></logger>`,
    );
  }
  if (isInfoLevelDisabled(args)) lines.push(`  <logger name="${SNAPSHOT_LOAD_LOGGER}" level="INFO" />`);
  lines.push(`  <root level="${level}"><appender-ref ref="ROLLINGFILE" /></root>`, "</configuration>");
  return lines;
}
