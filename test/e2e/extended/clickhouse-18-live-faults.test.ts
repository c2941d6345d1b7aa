/** A host of ClickHouse 18.16, which has to be restarted, is lost during live moves. */
import { registerLiveClickHouseFaultTests } from "../faults/clickhouse-host";

registerLiveClickHouseFaultTests("18.16");
