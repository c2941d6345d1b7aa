/** Which host keys, login keys and connections are accepted, and what a refusal says, with a real sshd. */
import { readFileSync, writeFileSync } from "node:fs";
import type { PublicKeyAuthMethod } from "ssh2";
import { HostUnreachable, Refusal } from "../../core/engine/errors";
import { fingerprint, parseHostKey } from "../../core/host/ssh/host-key";
import { waysIn } from "../../core/host/ssh/ways-in";
import { rejection } from "./rejection";
import { sshScene } from "./ssh-scene";
import { freePort } from "./free-port";
import { makeKey, publicKey } from "./sshd";

const scene = sshScene();
const { open, path } = scene;

describe("host keys and login keys", () => {
  test("a missing host key is refused before connecting, with the command that fetches it", async () => {
    const error = await rejection(open({ hostKey: undefined }));
    expect(error).toBeInstanceOf(Refusal);
    expect(error.message).toContain("hosts.zk1.connection.hostKey: found nothing");
    expect(error.message).toContain(`ssh-keyscan -t ed25519 -p ${scene.sshd.port} 127.0.0.1`);
  });

  test("every bad argument is named at once, jump hosts too", async () => {
    const proxy = { host: "10.0.0.1", hostKey: "nonsense", privateKey: "not a key" };
    const error = await rejection(open({ hostKey: undefined, proxy }));
    expect((error as Refusal).problems.map((each) => each.where)).toEqual([
      "hosts.zk1.connection.hostKey",
      "hosts.zk1.connection.proxy.hostKey",
      "hosts.zk1.connection.proxy.privateKey",
    ]);
    expect(error.message).not.toContain("not a key:");
  });

  test("a wrong host key is refused with both fingerprints", async () => {
    makeKey(path("other-host"));
    const wrong = publicKey(path("other-host.pub"));
    const right = scene.sshd.connection.hostKey ?? "";
    const access = await open({ hostKey: wrong, dialErrorLimit: 10 });
    const error = await rejection(access.run(["true"]));
    expect(error).toBeInstanceOf(Refusal);
    for (const key of [wrong, right]) {
      expect(error.message).toContain(fingerprint(parseHostKey(key)?.blob ?? Buffer.alloc(0)));
    }
  });

  test("insecureIgnoreHostKey accepts any host key", async () => {
    const access = await open({ hostKey: undefined, insecureIgnoreHostKey: true });
    await expect(access.run(["true"])).resolves.toMatchObject({ code: 0 });
  });

  test("a rejected key is not retried, and appears in no message", async () => {
    makeKey(path("stranger"));
    const privateKey = readFileSync(path("stranger"), "utf8");
    const access = await open({ privateKey, dialErrorLimit: 10 });
    const began = performance.now();
    const error = await rejection(access.run(["true"]));
    expect(error).toBeInstanceOf(HostUnreachable);
    expect(error.message).toMatch(/^zk1: 127.0.0.1:\d+ refuses the login of root \(tried publickey\)/);
    expect(error.message).not.toContain("PRIVATE KEY");
    expect(performance.now() - began).toBeLessThan(2000);
  });

  test("a key with a passphrase opens with it, and is refused without", async () => {
    makeKey(path("locked"), "correct horse");
    const locked = { privateKey: readFileSync(path("locked"), "utf8") };
    const error = await rejection(open(locked));
    expect(error.message).toContain("hosts.zk1.connection.privateKey");
    writeFileSync(path("user.pub"), `${publicKey(path("user.pub"))}\n${publicKey(path("locked.pub"))}\n`);
    const access = await open({ ...locked, privateKeyPassword: "correct horse" });
    await expect(access.run(["true"])).resolves.toMatchObject({ code: 0 });
  });

  test("a key is decrypted once for all hosts, and a wrong passphrase is still refused afterwards", async () => {
    makeKey(path("shared"), "correct horse");
    const privateKey = readFileSync(path("shared"), "utf8");
    const [first, second] = [
      { host: "zk1", privateKey },
      { host: "zk2", privateKeyFile: path("shared") },
    ].map((one) => waysIn({ ...one, privateKeyPassword: "correct horse" })[0]?.method as PublicKeyAuthMethod);
    expect(first?.key).toHaveProperty("type", "ssh-ed25519");
    expect(second?.key).toBe(first?.key);
    const error = await rejection(open({ privateKey, privateKeyPassword: "wrong horse" }));
    expect(error.message).toContain("hosts.zk1.connection.privateKey: found text that cannot be read");
  });

  test("a closed port is retried up to dialErrorLimit, and the error names the host and address", async () => {
    const port = await freePort();
    const access = await open({ port, dialErrorLimit: 2 });
    const error = await rejection(access.run(["true"]));
    expect(error).toBeInstanceOf(HostUnreachable);
    expect(error.message).toMatch(
      new RegExp(`^zk1: cannot connect over SSH to 127.0.0.1:${port} after 2 tries: .*REFUSED`),
    );
  });

  test("connects through a jump host", async () => {
    const access = await open({ proxy: scene.sshd.connection });
    await expect(access.run(["echo", "through"])).resolves.toMatchObject({ stdout: "through\n" });
  });
});
