/** A host of ClickHouse 25.8, which reloads its configuration, is lost during live moves. */
import { registerLiveClickHouseFaultTests } from "./clickhouse-host";

registerLiveClickHouseFaultTests("25.8");
