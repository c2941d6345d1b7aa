/** The contract tests of backups, with the newest release. They need no lab. */
import { testBackups } from "../../contract/backup-suite";
import { setUpSshFixture } from "../../contract/ssh-fixture";
import { ensureAssets } from "../../lab/assets";
import { NEWEST_VERSION } from "../harness/members";

beforeAll(() => ensureAssets({ targetVersion: NEWEST_VERSION }, console.log));

testBackups(setUpSshFixture(), NEWEST_VERSION);
