import { createSignatures } from "../../../sim/kernel/crypto.ts";
import { SimStateStore } from "../../../sim/kernel/stores.ts";
import type { Digest, PublicKey } from "../../../src/core/base/index.ts";
import { type Network, networkOf } from "../../../src/core/committee/index.ts";
import type { Signer, Verifier } from "../../../src/core/crypto/index.ts";
import { dag, dagGenesisSettings } from "../../../src/core/dag/index.ts";
import {
  buildCertificate,
  decodeReply,
  type Proposal,
  type RegisterRecord,
  type RegisterReply,
  type RegisterRequest,
  RegisterServer,
  signProposal,
} from "../../../src/core/register/index.ts";

const signatures = createSignatures(false);
export const verifier: Verifier = signatures.verifier;
export const signer = (name: string): Signer => signatures.signer(name);
const keyOf = (name: string): PublicKey => signer(name).publicKey;
const zero = "0".repeat(64) as Digest;

/** The register servers of a network with `n` writers, called directly instead of over links. */
export class RegisterServers {
  readonly network: Network;
  readonly stores: readonly SimStateStore[];
  readonly servers: readonly RegisterServer[];
  /** Keys that lost the permission to write. */
  readonly revoked = new Set<PublicKey>();

  constructor(n = 4) {
    const writers = Array.from({ length: n }, (_, i) => ({
      name: `w${i}`,
      address: `w${i}:1`,
      http: `http://w${i}`,
      labels: {},
      nodeKey: keyOf(`node ${i}`),
      blockKey: keyOf(`block ${i}`),
      cosignKey: keyOf(`cosign ${i}`),
    }));
    const made = networkOf(
      {
        name: "registers",
        timeMs: 1,
        ...dagGenesisSettings(n),
        writers,
        publishers: [],
        administrators: [keyOf("administrator")],
        threshold: 1,
      },
      [dag],
    );
    if (!made.ok) throw new Error(made.error.detail);
    this.network = made.value;
    this.stores = writers.map(() => new SimStateStore(() => undefined));
    this.servers = this.stores.map(
      (view, author) =>
        new RegisterServer({
          network: this.network,
          author,
          signer: signer(`cosign ${author}`),
          verifier,
          view,
          mayWrite: (client) => !this.revoked.has(client),
        }),
    );
  }

  /** Sends one request to one server. Returns its reply, or the code of its refusal. */
  ask(
    author: number,
    request:
      | Omit<Extract<RegisterRequest, { kind: "prepare" }>, "epoch" | "nonce">
      | Omit<Extract<RegisterRequest, { kind: "write" }>, "epoch" | "nonce">
      | Omit<Extract<RegisterRequest, { kind: "read" }>, "epoch" | "nonce">,
    nonce = zero,
  ): RegisterReply | string {
    const handled = this.servers[author]?.handle({ epoch: 0, nonce, ...request });
    if (handled?.ok !== true) return handled?.error.code ?? "";
    this.stores[author]?.write(handled.value.writes);
    const [wire = new Uint8Array(0)] = this.servers[author]?.sign([handled.value.reply]) ?? [];
    const reply = decodeReply(wire);
    return reply.ok ? reply.value : reply.error.code;
  }

  propose(client: string, name: string, n: number, value: string): Proposal {
    const by = signer(client);
    const at = { n, client: by.publicKey };
    return signProposal({ group: this.network.group, name, at, value: Buffer.from(value) }, by);
  }

  /** Collects the consents of those `authors` that grant it. */
  consents(
    proposal: Proposal,
    authors: readonly number[],
    rivals: readonly Proposal[] = [],
  ): (readonly [number, Uint8Array])[] {
    return authors.flatMap((author) => {
      const asked = { kind: "prepare", proposal, isGuess: false, base: undefined, rivals } as const;
      const reply = this.ask(author, asked);
      return typeof reply === "string" || reply.body !== undefined
        ? []
        : [[author, reply.signature] as const];
    });
  }

  /** Writes a value of a client to all servers. */
  store(client: string, name: string, n: number): RegisterRecord {
    const proposal = this.propose(client, name, n, `${client} ${n}`);
    const record = this.record(proposal, this.consents(proposal, [...this.servers.keys()]));
    for (const author of this.servers.keys())
      if (typeof this.ask(author, { kind: "write", record }) === "string")
        throw new Error(`${client}'s write of time ${n} is refused`);
    return record;
  }

  record(proposal: Proposal, votes: readonly (readonly [number, Uint8Array])[]): RegisterRecord {
    return { ...proposal, consents: buildCertificate(this.network, votes) };
  }
}
