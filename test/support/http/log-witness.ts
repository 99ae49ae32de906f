// A witness written from C2SP tlog-witness, tlog-cosignature and RFC 6962. It shares no code with the product.
import { createHash, createPublicKey, sign, verify } from "node:crypto";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { text } from "node:stream/consumers";
import { newKeyPair } from "../key-pair.ts";

const hash = (...parts: readonly Buffer[]): Buffer =>
  createHash("sha256").update(Buffer.concat(parts)).digest();
const parent = (left: Buffer, right: Buffer): Buffer => hash(Buffer.of(1), left, right);
const decode = (base64 = ""): Buffer => Buffer.from(base64, "base64");

interface Tree {
  readonly size: number;
  readonly root: Buffer;
}

/** Inverts SUBPROOF of RFC 6962 §2.1.2. */
function isConsistent(older: Tree, newer: Tree, proof: Buffer[]): boolean {
  if (older.size === 0) return proof.length === 0;
  const roots = (m: number, n: number, isWhole: boolean): readonly [Buffer, Buffer] => {
    const last = m === n && isWhole ? older.root : (proof.pop() ?? decode());
    if (m === n) return [last, last];
    const k = 2 ** Math.floor(Math.log2(n - 1));
    const [a, b] = m <= k ? roots(m, k, isWhole) : roots(m - k, n - k, false);
    return m <= k ? [a, parent(b, last)] : [parent(last, a), parent(last, b)];
  };
  const [before, after] = roots(older.size, newer.size, true);
  return proof.length === 0 && before.equals(older.root) && after.equals(newer.root);
}

/** Serves `add-checkpoint` on loopback, for one log. */
export class TestWitness {
  behaviour: "honest" | "hangs" | "fails" | "forges" | "claims more" = "honest";
  /** How far its clock is behind, seconds. */
  behindS = 0;
  url = "";
  #tree: Tree = { size: 0, root: decode() };
  readonly #logKey: string;
  readonly #pair = newKeyPair();
  readonly #server = createServer(async (request, response) => {
    const body = await text(request).catch(() => "");
    if (this.behaviour === "hangs") return;
    const isKnown = request.method === "POST" && request.url === "/add-checkpoint";
    const [status, reply] = isKnown && this.behaviour !== "fails" ? this.#add(body) : [503];
    response
      .writeHead(status, { "content-type": status === 409 ? "text/x.tlog.size" : "text/plain" })
      .end(reply);
  });

  /** `logKey` is the verifier key of the log. */
  constructor(logKey: string) {
    this.#logKey = logKey.trim();
  }

  get key(): string {
    return this.#pair.publicKey
      .export({ format: "der", type: "spki" })
      .subarray(-32)
      .toString("hex");
  }

  async listen(port = 0): Promise<this> {
    await new Promise<void>((done) => this.#server.listen({ port, host: "127.0.0.1" }, done));
    this.url = `http://127.0.0.1:${port || (this.#server.address() as AddressInfo).port}`;
    return this;
  }

  close(): void {
    this.#server.closeAllConnections();
    this.#server.close();
  }

  #add(request: string): readonly [number, string?] {
    if (this.behaviour === "claims more") return [409, "999999999\n"];
    // Like Sigsum's and Sunlight's witnesses, it refuses extension lines.
    const [, old, hashes = "", body = "", origin, size, root, signatures = ""] =
      /^old (0|[1-9]\d*)\n((?:.+\n){0,63})\n((.+)\n(\d+)\n(.+)\n)\n((?:— .+\n)+)$/.exec(request) ??
      [];
    if (old === undefined || Number(old) > Number(size)) return [400];
    if (!this.#logKey.startsWith(`${origin}+`)) return [404];
    if (!signatures.split("\n").some((line) => this.#isSigned(body, line))) return [403];
    if (Number(old) !== this.#tree.size) return [409, `${this.#tree.size}\n`];
    const tree = { size: Number(size), root: decode(root) };
    if (
      !isConsistent(
        this.#tree,
        tree,
        hashes
          .split("\n")
          .slice(0, -1)
          .map((line) => decode(line)),
      )
    )
      return old === size ? [409, ""] : [422];
    this.#tree = tree;
    return [200, this.#cosign(this.behaviour === "forges" ? "other\n" : body)];
  }

  #isSigned(body: string, line: string): boolean {
    const [, name, id, typed] = /^(.+?)\+(.+?)\+(.+)$/.exec(this.#logKey) ?? [];
    const x = decode(typed).subarray(1).toString("base64url");
    const key = createPublicKey({ format: "jwk", key: { kty: "OKP", crv: "Ed25519", x } });
    const blob = decode(line.split(" ")[2]);
    return (
      line.startsWith(`— ${name} `) &&
      blob.toString("hex", 0, 4) === id &&
      verify(null, Buffer.from(body), key, blob.subarray(4))
    );
  }

  #cosign(body: string): string {
    const name = `witness.example/${this.key.slice(0, 8)}`;
    const timeS = Math.floor(Date.now() / 1000) - this.behindS;
    const prefix = hash(Buffer.from(`${name}\n\x04`), Buffer.from(this.key, "hex")).subarray(0, 12);
    prefix.writeBigUInt64BE(BigInt(timeS), 4);
    const signature = sign(
      null,
      Buffer.from(`cosignature/v1\ntime ${timeS}\n${body}`),
      this.#pair.privateKey,
    );
    return `— ${name} ${Buffer.concat([prefix, signature]).toString("base64")}\n`;
  }
}
