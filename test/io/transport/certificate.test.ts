// Tier: quick
import "reflect-metadata";
import assert from "node:assert/strict";
import { X509Certificate } from "node:crypto";
import { test } from "node:test";
import * as x509 from "@peculiar/x509";
import { newKey } from "../../../src/io/files/index.ts";
import { createSelfSigned } from "../../../src/io/transport/certificate.ts";

test("a certificate says what other programs read in it", () => {
  const { publicKey, seed } = newKey();
  for (const release of ["0.2.0", "1".repeat(200)]) {
    const { key, cert } = createSelfSigned({ publicKey, seed }, release);
    const read = new X509Certificate(cert);
    assert.ok(read.verify(read.publicKey), "it is signed with its own key");
    assert.equal(
      read.publicKey.export({ format: "jwk" }).x,
      Buffer.from(publicKey, "hex").toString("base64url"),
    );
    assert.match(key, /^-----BEGIN PRIVATE KEY-----\n[\w+/=]+\n-----END PRIVATE KEY-----\n$/);
    const twin = new x509.X509Certificate(cert);
    assert.equal(twin.subject, `CN=smalti ${publicKey.slice(0, 16)}, O=release ${release}`);
    assert.equal(twin.issuer, twin.subject);
    assert.deepEqual(
      [twin.notBefore.toISOString(), twin.notAfter.toISOString(), twin.serialNumber],
      ["2020-01-01T00:00:00.000Z", "2120-01-01T00:00:00.000Z", "01"],
    );
  }
});
