// Tier: ci
import assert from "node:assert/strict";
import { mkdtemp, readdir, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { loadGenesis } from "../../../src/app/host/config/index.ts";
import type { HeadProof } from "../../../src/app/shared/api/index.ts";
import { Height, toBase64 } from "../../../src/core/base/index.ts";
import {
  cosign,
  inclusionProof,
  rootOf,
  type Signer,
  sha256,
  writeNote,
} from "../../../src/core/crypto/index.ts";
import { encodeLeaf, encodeStateBody, stateDigest } from "../../../src/core/mirror/index.ts";
import { loadKeyFile } from "../../../src/io/files/index.ts";
import { type Net, smalti, startNet } from "../../support/hosts/net.ts";
import { HostileServer, on } from "../../support/http/hostile-server.ts";
import { Log, stateOf } from "../../support/mirror/made-log.ts";

/** More than f writers cheat: no checkpoint can be trusted, but the fraud can be proven. */
describe("two contradictory certified states", () => {
  let net: Net;
  let work: string;
  let evil: HostileServer;
  let signers: Signer[];

  before(async () => {
    net = await startNet({ writers: 4, readers: 0 });
    work = await mkdtemp(join(tmpdir(), "smalti-fork-"));
    await writeFile(join(work, "file"), "the truth");
    await net.must("publish", work, "demo");
    await net.agree(1);
    evil = await HostileServer.open(net.host("w0").http);
    signers = [];
    for (const { host } of net.writers)
      signers.push(
        (await loadKeyFile(join(host.home, "config/keys/cosign.json"), "cosign")).signer,
      );
  });
  after(async () => {
    await evil?.close();
    await net?.stop();
    await rm(work, { recursive: true, force: true });
  });

  /** A head of another history of the same length, signed with the keys of all four writers. */
  async function forged(right: HeadProof): Promise<HeadProof> {
    const network = await loadGenesis(net.testnet.genesisFile);
    const size = Number(right.checkpoint.split("\n")[1]);
    const log = new Log({ network, cosigner: (i) => signers[i] ?? assert.fail() });
    while (log.frontier.size < size - 1) log.add(Buffer.from(`another past ${log.frontier.size}`));
    const { trees } = stateOf(["lie"]);
    const body = {
      height: Height(right.height),
      trees,
      policy: sha256(Buffer.from("policy")),
      configuration: undefined,
    };
    const tsMs = right.tsMs;
    const leaf = encodeLeaf({ kind: "state", height: body.height, state: stateDigest(body), tsMs });
    const leafIndex = log.add(leaf);
    const checkpoint = { origin: network.origin, epoch: 0, size, root: rootOf(log.frontier) };
    const timeS = Math.floor(Date.now() / 1000);
    const lines = network.cosigners.map(({ name }, i) =>
      cosign(checkpoint, { name, signer: signers[i] ?? assert.fail(), timeS }),
    );
    return {
      height: body.height,
      body: toBase64(encodeStateBody(body)),
      tsMs,
      leafIndex,
      leaf: toBase64(leaf),
      proof: inclusionProof(leafIndex, size, log.read).map(toBase64),
      checkpoint: writeNote(checkpoint, lines, network.cosigners),
    };
  }

  test("a client exits with code 6, and writes proofs that can be verified offline", async () => {
    const state = join(work, "state");
    const honest = ["ls", "demo", "--state", state, "--genesis", net.testnet.genesisFile];
    assert.equal((await smalti([...honest, "--from", net.host("w1").http])).code, 0);
    evil.trick = on(/\/\.smalti\/head/, async (request, response) => {
      const { bytes } = await evil.pass(request);
      response.end(JSON.stringify(await forged(JSON.parse(bytes.toString()) as HeadProof)));
    });
    const ran = await smalti([...honest, "--from", evil.url], { cwd: work });
    assert.equal(ran.code, 6, ran.stdout + ran.stderr);
    assert.match(ran.stderr, /contradict one another: more than f writers/);
    const kept = (await readdir(work)).filter((name) => /^fork-\d+-\d+\.evidence$/.test(name));
    assert.ok(kept.length >= 3, `${kept.length} proofs; ${ran.stderr}`);
    for (const name of kept) {
      const file = join(work, name);
      assert.ok(ran.stderr.includes(file), "the error names the file");
      const genesis = ["--genesis", net.testnet.genesisFile];
      const verified = await smalti(["evidence", "verify", file, ...genesis]);
      assert.equal(verified.code, 0, verified.stderr);
      assert.match(verified.stdout, /contradicting-checkpoint|w[0-3]/);
    }
    // The client still accepts the history that it saw first.
    assert.equal((await smalti([...honest, "--from", net.host("w1").http])).code, 0);
    // One writer is enough to submit a proof to.
    const [first = ""] = kept;
    await net.must("evidence", "submit", join(work, first));
  });
});
