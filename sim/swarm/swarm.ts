import { Prng } from "../../src/core/base/index.ts";
import { type GossipRequest, isAhead, type Progress } from "../../src/core/broadcast/index.ts";
import { sha256 } from "../../src/core/crypto/index.ts";
import type { Outcome, SyncRequest } from "../../src/core/sync/index.ts";
import { createSignatures } from "../kernel/crypto.ts";
import { Scheduler } from "../kernel/scheduler.ts";
import { SwarmHost, type SwarmKind, type SwarmWorld } from "./swarm-host.ts";

const startMs = 1_700_000_000_000;
/** Timeout for a response, milliseconds. */
const timeoutMs = 5000;
const requestBytes = 120;

export interface SwarmOptions {
  readonly seed: number;
  readonly readers: number;
  /** Share of the messages that are lost. */
  readonly loss?: number;
  /** Kind of dishonest reader → its share of all readers. */
  readonly kinds?: Partial<Record<SwarmKind, number>>;
}

/** Delivery of a commit to a host that did not have it. */
export interface SwarmDelivery {
  readonly from: SwarmHost;
  readonly to: SwarmHost;
  readonly commit: number;
  readonly sentMs: number;
  readonly atMs: number;
}

/** Four writers and thousands of readers that run only the broadcast, with the state machines of real hosts. */
export class Swarm implements SwarmWorld {
  readonly group = sha256(Buffer.from("swarm"));
  readonly scheduler = new Scheduler();
  readonly random: Prng;
  readonly signatures = createSignatures(false);
  readonly hosts: readonly SwarmHost[];
  readonly bootstrapPeers: SwarmWorld["bootstrapPeers"];
  readonly #byUrl: ReadonlyMap<string, SwarmHost>;
  readonly #loss: number;
  #height = 0;
  /** First delivery of each commit to each host. */
  readonly deliveries: SwarmDelivery[] = [];
  /** Whether two hosts reach each other. Replace it to partition the network. */
  canReach: (from: SwarmHost, to: SwarmHost) => boolean = () => true;

  constructor({ seed, readers, loss = 0, kinds = {} }: SwarmOptions) {
    this.random = new Prng(seed);
    this.#loss = loss;
    this.bootstrapPeers = [0, 1, 2, 3].map((i) => ({
      url: `http://w${i}.example`,
      key: this.signatures.signer(`w${i}`).publicKey,
    }));
    const others = Object.entries(kinds).flatMap(([kind, share]) =>
      Array<SwarmKind>(Math.round(share * readers)).fill(kind as SwarmKind),
    );
    const all = [...others, ...Array<SwarmKind>(readers - others.length).fill("honest")];
    this.hosts = [
      ...this.bootstrapPeers.map((_, i) => new SwarmHost(this, `w${i}`, "writer")),
      ...this.random
        .shuffled(all)
        .map((kind, i) => new SwarmHost(this, `${kind === "sybil" ? "sybil" : "r"}${i}`, kind)),
    ];
    this.#byUrl = new Map(this.hosts.map((host) => [host.url, host]));
  }

  get nowMs(): number {
    return startMs + this.scheduler.nowMs;
  }

  get honest(): readonly SwarmHost[] {
    return this.hosts.filter(({ kind, isUp }) => kind === "honest" && isUp);
  }

  after(ms: number, run: () => void): () => void {
    return this.scheduler.after(ms, run);
  }

  run(ms: number): Promise<void> {
    return this.scheduler.run(this.scheduler.nowMs + ms, () => true);
  }

  /** Starts the writers at once, and each reader at a random time within `inMs`. */
  start(inMs: number): void {
    for (const host of this.hosts)
      if (host.kind === "writer") host.start();
      else this.after(this.random.below(inMs), () => host.start());
  }

  /** Gives the writers a new commit, and returns its number. */
  publish(): number {
    const commit = ++this.#height;
    const leaseS = Math.floor(this.nowMs / 1000);
    for (const host of this.hosts)
      if (host.kind === "writer")
        this.after(this.random.below(20), () =>
          host.advance({ epoch: 0, commit, size: commit, leaseS }),
        );
    return commit;
  }

  #arrives(from: SwarmHost, to: SwarmHost, bytes: number): boolean {
    from.sent.messages++;
    from.sent.bytes += bytes;
    return to.isUp && this.canReach(from, to) && !this.random.chance(this.#loss);
  }

  get #delayMs(): number {
    return 10 + this.random.below(90);
  }

  exchange(from: SwarmHost, request: GossipRequest): void {
    const to = this.#byUrl.get(request.url);
    const deliver = (response: Uint8Array | undefined, ms: number): void => {
      this.after(ms, () => {
        from.gossip.onResponse(request, response, this.nowMs);
        from.poll();
      });
    };
    if (to === undefined || !this.#arrives(from, to, request.message.length))
      return deliver(undefined, timeoutMs);
    this.after(this.#delayMs, () => {
      const response = to.gossip.onRequest(request.message, this.nowMs);
      if (!response.ok || !this.#arrives(to, from, response.value.length))
        deliver(undefined, timeoutMs);
      else deliver(response.value, this.#delayMs);
    });
  }

  request(from: SwarmHost, request: SyncRequest): void {
    const { id, source } = request;
    const to = this.#byUrl.get(source);
    const settle = (outcome: Outcome): void => from.step({ type: "outcome", id, outcome });
    if (to === undefined || !this.#arrives(from, to, requestBytes))
      return void this.after(timeoutMs, () => settle({ kind: "silent" }));
    this.after(this.#delayMs, () =>
      to.onRequest(from, request, (outcome, progress) =>
        this.#respond({ from: to, to: from }, { outcome, progress, settle }),
      ),
    );
  }

  #respond(
    { from, to }: Pick<SwarmDelivery, "from" | "to">,
    response: { outcome: Outcome; progress: Progress; settle: (outcome: Outcome) => void },
  ): void {
    const { outcome, progress, settle } = response;
    const sentMs = this.nowMs;
    if (!this.#arrives(from, to, outcome.kind === "new" ? outcome.bytes : requestBytes))
      return void this.after(timeoutMs, () => settle({ kind: "silent" }));
    this.after(this.#delayMs, () => {
      if (outcome.kind !== "new") return settle(outcome);
      if (!isAhead(progress, to.progress)) return settle({ kind: "overtaken" });
      const { commit } = progress;
      if (commit > to.progress.commit)
        this.deliveries.push({ from, to, sentMs, atMs: this.nowMs, commit });
      to.advance(progress);
      settle(outcome);
    });
  }

  /** Returns when the last of the honest readers that have a commit got it, and how many lack it. */
  spread(commit: number): { readonly lastMs: number; readonly missing: number } {
    const { honest } = this;
    const reached = honest.filter(({ progress }) => progress.commit >= commit);
    const times = reached.map(({ receivedMs }) => receivedMs.get(commit) ?? 0);
    return { lastMs: Math.max(0, ...times), missing: honest.length - reached.length };
  }
}
