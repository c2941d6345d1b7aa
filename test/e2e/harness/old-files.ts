/**
 * Serves a copy of a source server's data files from a standalone ZooKeeper of the same version. Tests can then read
 * the source's data without relying on the provider's file reader or restarting the stopped ensemble.
 */
import { NO_LOG_PATTERN } from "../../../core/zookeeper/protocol/files/file-name";
import { ZK_DATA_DIR, ZK_DATA_LOG_DIR } from "../../lab/layout";
import { fourLetterWord } from "../../lab/old-zookeeper";
import type { LabHost } from "../../lab/host";
import { until } from "../../lab/wait";

const PORT = 2199;
const FOLDER = "/tmp/look";

/**
 * Starts a server on a copy of the host's files, calls `act` with the server's `HOST:PORT`, and stops the server.
 * @param home the directory in which the source's ZooKeeper release is installed
 */
export async function withOldFiles<T>(
  host: LabHost,
  home: string,
  act: (server: string) => Promise<T>,
): Promise<T> {
  const { address } = host.spec;
  const { code, stderr } = await host.exec(["bash", "-c", START, "start", home]);
  if (code !== 0) throw new Error(`${host.name}: ${stderr}`);
  try {
    await until(`${host.name}: a server on a copy of its files`, async () => {
      const answer = await fourLetterWord(host.spec, "srvr", 2_000, PORT);
      return answer.includes("Mode: standalone") ? undefined : answer;
    });
    return await act(`${address}:${PORT}`);
  } finally {
    await host.exec(["bash", "-c", `kill "$(cat ${FOLDER}/pid)"; rm -rf ${FOLDER}`]);
  }
}

const START = `set -e
rm -rf ${FOLDER}; mkdir -p ${FOLDER}/data ${FOLDER}/log
cp -a ${ZK_DATA_DIR}/version-2 ${FOLDER}/data/
cp -a ${ZK_DATA_LOG_DIR}/version-2 ${FOLDER}/log/
rm -rf ${FOLDER}/log/version-2/${NO_LOG_PATTERN}
printf '%s\\n' tickTime=2000 dataDir=${FOLDER}/data dataLogDir=${FOLDER}/log clientPort=${PORT} >${FOLDER}/zoo.cfg
cd ${FOLDER}
setsid java -Xmx512m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -cp "$1/*:$1/lib/*" \\
  org.apache.zookeeper.server.ZooKeeperServerMain ${FOLDER}/zoo.cfg >${FOLDER}/out 2>&1 </dev/null &
echo $! >${FOLDER}/pid
`;
