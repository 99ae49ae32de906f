// Tier: quick
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { foreignKeyIn } from "../../../src/app/client/publish/foreign-keys.ts";
import { listFiles } from "../../support/local-files.ts";
import { tier } from "../../support/scope.ts";
import { needTools } from "../../support/tools.ts";

const script = `
mkdir -m 700 gnupg keys; export GNUPGHOME=$PWD/gnupg; cd keys
trap 'gpgconf --kill gpg-agent' EXIT
openssl genrsa -traditional -aes128 -passout pass:secret -out rsa.sec 1024
openssl genpkey -algorithm ed25519 -out pkcs8.sec
openssl pkey -in pkcs8.sec -pubout -out pkcs8.pub
ssh-keygen -t ed25519 -N '' -f ssh.sec
minisign -GW -s minisign.sec -p minisign.pub
minisign -S -s minisign.sec -m minisign.pub
signify-openbsd -Gn -s signify.sec -p signify.pub
for kind in ed25519 rsa1024; do
  gpg --batch --passphrase '' --quick-gen-key $kind $kind
  gpg --export-secret-keys $kind > $kind.sec
  gpg --export $kind > $kind.pub
done
{ gpg --export; gpg --export-options backup --export-secret-keys; } > backup.sec
gpg -a --export-secret-keys > armoured.sec
gpg -a --export > armoured.pub
cat ../gnupg/private-keys-v1.d/* > agent.sec
`;

test(
  "the private keys of real programs are recognised, and their public keys are not",
  tier("ci"),
  (t) => {
    needTools("openssl", "ssh-keygen", "minisign", "signify-openbsd", "gpg");
    const cwd = mkdtempSync(join(tmpdir(), "smalti-keys-"));
    t.after(() => rmSync(cwd, { recursive: true, force: true }));
    execFileSync("sh", ["-ec", script], { cwd, stdio: "pipe" });
    const names = listFiles(join(cwd, "keys"));
    assert.deepEqual(
      names.filter((name) => foreignKeyIn(readFileSync(join(cwd, "keys", name))) !== undefined),
      names.filter((name) => name.endsWith(".sec")),
    );
  },
);

test("a key is found inside other text, and a header alone is no key", () => {
  const header = "-----BEGIN PRIVATE KEY-----";
  const key = `${header}\n${"A".repeat(64)}\n`;
  const others = [`AGE-SECRET-KEY-1${"Q".repeat(58)}`, `Private-Lines: 1\r\n${"A".repeat(48)}`];
  for (const text of [JSON.stringify({ key }), key.replaceAll("\n", "\r\n    "), ...others])
    assert.ok(foreignKeyIn(Buffer.from(text)), text);
  const pem = `-----BEGIN EC PRIVATE KEY-----\n${"M/+A".repeat(16)}\n`;
  for (const text of [
    JSON.stringify(JSON.stringify(pem).replaceAll("/", "\\/")),
    pem.replace(/^/gm, "// "),
  ])
    assert.ok(foreignKeyIn(Buffer.from(`\uFEFF${text}`, "utf16le").swap16()), text);
  assert.ok(foreignKeyIn(Buffer.from(`\uFEFF${key}`, "utf16le")));
  for (const text of ["", `startsWith("${header}")`, `${header}\nMIIE...\n`])
    assert.equal(foreignKeyIn(Buffer.from(text)), undefined);
});
