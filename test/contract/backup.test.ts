import { testBackups } from "./backup-suite";
import { setUpSshFixture } from "./ssh-fixture";

// Two tests start a server of their own, which takes long on a busy machine.
jest.setTimeout(240_000);

const scene = setUpSshFixture();

describe.each(["3.4.14", "3.7.1"] as const)("%s", (version) => testBackups(scene, version));
