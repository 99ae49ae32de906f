import type {
  CertifiedHead,
  ContestedRefounding,
  EpochPosition,
  HostStore,
} from "../../src/app/host/store/index.ts";
import type { Verdict } from "../../src/core/accountability/index.ts";
import type { Author, Prng } from "../../src/core/base/index.ts";
import type { EpochConfiguration, Member, Network } from "../../src/core/committee/index.ts";
import type { AcceptedBatch, Certificate } from "../../src/core/consensus/index.ts";
import type { Signer, Verifier } from "../../src/core/crypto/index.ts";
import type { DueRecord } from "../../src/core/mirror/index.ts";
import type { FollowerHost, HostInput, WriterHost } from "../../src/core/replica/index.ts";
import type { StateStore } from "../../src/io/ports/index.ts";
import type { EpochCheck, Fail } from "../kernel/checks.ts";
import type { SimHttp } from "../kernel/http.ts";
import type { Flow } from "../kernel/lines.ts";
import type { Scheduler } from "../kernel/scheduler.ts";

/** A host as its services and the epoch simulation see it. */
export interface EpochNode {
  readonly name: string;
  readonly world: EpochWorldContext;
  readonly incarnation: number;
  readonly epoch: number;
  readonly network: Network;
  readonly stage: EpochPosition | undefined;
  readonly store: HostStore | undefined;
  readonly member: Member;
  readonly writer: WriterHost | undefined;
  readonly follower: FollowerHost | undefined;
  readonly isUp: boolean;
  readonly state: StateStore;
  readonly keys: Set<string>;
  /** Byzantine behaviour: it keeps the keys that it claims to have erased. */
  readonly keepsOldKeys: boolean;
  readonly head: CertifiedHead | undefined;
  readonly isCurrent: boolean;
  push(input: HostInput): void;
  /** Tells the host that a peer is in another epoch. */
  hint(): void;
  submitControl(kind: number, wire: Uint8Array): void;
  /** Tells the host that two networks have one name. It orders nothing until its operator decides. */
  contest(refounding: ContestedRefounding): void;
  /** Returns the name of the key pair that `network` lists for this host. */
  keyPairIn(network: Network): string | undefined;
}

/** The links as hosts see them. */
interface HostLinks {
  ban(host: EpochNode, peer: Author, code: string): void;
  disconnect(host: EpochNode): void;
  findReachable(from: EpochNode, name: string): EpochNode | undefined;
  send(from: EpochNode, to: Author, frame: Uint8Array): Flow | undefined;
}

/** The epoch simulation as its hosts see it. */
export interface EpochWorldContext {
  readonly scheduler: Scheduler;
  readonly random: Prng;
  readonly genesis: Network;
  readonly verifier: Verifier;
  readonly nowMs: number;
  readonly http: SimHttp;
  /** Hosts ignore all signs that they lag. */
  readonly ignoresHints: boolean;
  pushesHopsIn(network: Network): boolean;
  /** Returns the addresses that the operator of a new host is given. */
  addressesForJoining(host: EpochNode): readonly string[];
  readonly fail: Fail<EpochCheck>;
  readonly links: HostLinks;
  signer(name: string): Signer;
  later(host: EpochNode, ms: number, run: () => void): void;
  submitToAll(kind: number, wire: Uint8Array): void;
  /** Voids what was submitted through this host: it no longer has to be ordered. */
  voidSubmissions(host: EpochNode): void;
  /** Reports that a host runs as a writer of its epoch. */
  startWriter(host: EpochNode): void;
  executed(host: EpochNode, batch: AcceptedBatch): void;
  certified(host: EpochNode, due: DueRecord, note: string): void;
  /** Reports that a host has found or executed evidence against the host with this node key. */
  accused(host: EpochNode, evidence: Pick<Verdict, "culprit" | "detail">): void;
  certificate(host: EpochNode, certificate: Certificate): void;
  ended(host: EpochNode, next: EpochConfiguration): void;
}

/** Returns a host as the genesis or its request to join describes it. `pair` names its key pair. */
export function memberOf(world: EpochWorldContext, name: string, pair: string): Member {
  return {
    name,
    nodeKey: world.signer(`${name} node`).publicKey,
    blockKey: world.signer(`${pair} block`).publicKey,
    cosignKey: world.signer(`${pair} cosign`).publicKey,
    address: `${name}:1`,
    http: `http://${name}`,
    labels: {},
  };
}
