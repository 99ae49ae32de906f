// Tier: quick
import assert from "node:assert/strict";
import { once } from "node:events";
import { cp, mkdtemp, readFile, rm } from "node:fs/promises";
import { createServer } from "node:https";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { getBytes } from "../../../src/app/shared/http/index.ts";
import { tier } from "../../support/scope.ts";
import { needTools, runTool } from "../../support/tools.ts";

const client = new URL("../../../src/app/shared/http/index.js", import.meta.url);

test(
  "HTTPS needs a trusted certificate for the host's name, and reuses its connection",
  tier("ci"),
  async (t) => {
    needTools("openssl");
    const directory = await mkdtemp(join(tmpdir(), "smalti-https-"));
    t.after(() => rm(directory, { recursive: true }));
    const [key, cert] = [join(directory, "key.pem"), join(directory, "cert.pem")];
    const request = "req -x509 -newkey ed25519 -nodes -subj /CN=localhost".split(" ");
    const created = await runTool("openssl", [...request, "-keyout", key, "-out", cert]);
    assert.equal(created.code, 0, created.stderr);
    const server = createServer(
      { key: await readFile(key), cert: await readFile(cert) },
      ({ socket }, response) => response.end(String(socket.remotePort)),
    );
    await once(server.listen(0, "127.0.0.1"), "listening");
    t.after(() => server.close().closeAllConnections());
    const { port } = server.address() as AddressInfo;

    await assert.rejects(getBytes(`https://localhost:${port}/`, 9), {
      code: "DEPTH_ZERO_SELF_SIGNED_CERT",
    });

    // Only a new process can trust another certificate.
    const script = `
    const { getBytes } = await import(${JSON.stringify(client)});
    for (const host of ["localhost", "localhost", "127.0.0.1"])
      console.log(await getBytes("https://" + host + ":${port}/", 9).then(String, ({ code }) => code));`;
    const [trusted, hashed] = [`${cert}.trusted`, `${cert}.d`];
    await runTool("openssl", ["x509", "-in", cert, "-addtrust", "serverAuth", "-out", trusted]);
    await cp(cert, join(hashed, "0123abcd.0"));
    for (const setting of [
      { NODE_EXTRA_CA_CERTS: cert },
      { SSL_CERT_FILE: cert },
      { SSL_CERT_FILE: trusted },
      { SSL_CERT_DIR: `${cert}.absent:${hashed}` },
    ]) {
      const env = { ...process.env, ...setting };
      const args = ["--input-type=module", "-e", script];
      const { stdout, stderr } = await runTool(process.execPath, args, { env });
      assert.match(stdout, /^(\d+)\n\1\nERR_TLS_CERT_ALTNAME_INVALID\n$/, stderr);
    }
  },
);
