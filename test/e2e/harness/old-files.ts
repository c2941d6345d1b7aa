/**
 * Serves a copy of a source server's data files from a standalone ZooKeeper of the same version. Tests can then read
 * the source's data without relying on the provider's file reader or restarting the stopped ensemble.
 */
import { NO_LOG_PATTERN } from "../../../core/zookeeper/protocol/files/file-name";
import { ZK_DATA_DIR, ZK_DATA_LOG_DIR } from "../../lab/layout";
import { sendLabFourLetterWord } from "../../lab/old-zookeeper";
import type { LabHost } from "../../lab/host";
import { pollUntil } from "../../lab/wait";

const PORT = 2199;
const COPY_DIRECTORY = "/tmp/look";

/**
 * Starts a server on a copy of the host's files, calls `act` with the server's `HOST:PORT`, and stops the server.
 * @param home the directory in which the source's ZooKeeper release is installed
 */
export async function withServerOnCopiedFiles<T>(
  host: LabHost,
  home: string,
  act: (server: string) => Promise<T>,
): Promise<T> {
  const { address } = host.spec;
  const { code, stderr } = await host.exec(["bash", "-c", START_SCRIPT, "start", home]);
  if (code !== 0) throw new Error(`${host.name}: ${stderr}`);
  try {
    await pollUntil(`${host.name}: a server on a copy of its files`, async () => {
      const answer = await sendLabFourLetterWord(host.spec, "srvr", 2_000, PORT);
      return answer.includes("Mode: standalone") ? undefined : answer;
    });
    return await act(`${address}:${PORT}`);
  } finally {
    await host.exec(["bash", "-c", `kill "$(cat ${COPY_DIRECTORY}/pid)"; rm -rf ${COPY_DIRECTORY}`]);
  }
}

const START_SCRIPT = `set -e
rm -rf ${COPY_DIRECTORY}; mkdir -p ${COPY_DIRECTORY}/data ${COPY_DIRECTORY}/log
cp -a ${ZK_DATA_DIR}/version-2 ${COPY_DIRECTORY}/data/
cp -a ${ZK_DATA_LOG_DIR}/version-2 ${COPY_DIRECTORY}/log/
rm -rf ${COPY_DIRECTORY}/log/version-2/${NO_LOG_PATTERN}
printf '%s\\n' tickTime=2000 dataDir=${COPY_DIRECTORY}/data dataLogDir=${COPY_DIRECTORY}/log clientPort=${PORT} >${COPY_DIRECTORY}/zoo.cfg
cd ${COPY_DIRECTORY}
setsid java -Xmx512m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -cp "$1/*:$1/lib/*" \\
  org.apache.zookeeper.server.ZooKeeperServerMain ${COPY_DIRECTORY}/zoo.cfg >${COPY_DIRECTORY}/out 2>&1 </dev/null &
echo $! >${COPY_DIRECTORY}/pid
`;
