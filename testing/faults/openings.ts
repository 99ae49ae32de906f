import type { HostPorts } from "../../src/app/host/node/index.ts";
import type { Author, LinkId } from "../../src/core/base/index.ts";
import type { Network } from "../../src/core/committee/index.ts";
import { encodePayload, segmentOf } from "../../src/core/consensus/index.ts";
import type { Signer } from "../../src/core/crypto/index.ts";
import { decodeMessage, isMessage } from "../../src/core/pbft/index.ts";
import {
  decodePbftMessage,
  encodePbftMessage,
  genesisBatch,
  genesisTip,
  isHigher,
  isPbftMessage,
  nextBatch,
  type PbftMessage,
  requestSigner,
  type Vote,
  viewChangeBytes,
  voteBytes,
  votingConfigOf,
} from "../../src/core/pipelined-pbft/index.ts";
import type { KeyLoader } from "./keys.ts";
import { override } from "./override.ts";

type ViewChangeMessage = Extract<PbftMessage, { readonly type: "view-change" }>;
type Send = (to: number, message: PbftMessage) => void;

/**
 * The only writer to which the attacker sends votes, and so the only one that sees a batch prepared in a failing view.
 */
const favouredWriter = 3;
/** Together with one honest writer's view change, a view change for this view makes every other writer follow. */
const lastView = 2 ** 32 - 1;
/** Time in which a writer votes for a proposal, milliseconds. */
const voteDelayMs = 50;
/** Messages that the attacker's unmodified state machine may still send: none that helps to order. */
const harmless: ReadonlySet<string> = new Set(["hello", "fetch", "sync", "nudge"]);

/**
 * The first primary of four writers. It arranges that only one of the others sees its first batch prepared. From then
 * on, two quorums justify different bases for each view, and it sends one writer the new-view message (`opening`) with
 * the lower base.
 */
class Reopener {
  readonly #config: ReturnType<typeof votingConfigOf>;
  readonly #sign: (message: Uint8Array) => Uint8Array;
  readonly #send: Send;
  /** The newest view change of each writer. */
  readonly #viewChanges = new Map<number, ViewChangeMessage>();

  constructor(network: Network, signer: Signer, send: Send) {
    this.#config = votingConfigOf(network);
    this.#sign = (message) => signer.sign(message);
    this.#send = send;
  }

  /** Makes writer 2 wait for a request that no other writer has, until it alone leaves the first view. */
  begin(): void {
    const payload = encodePayload([segmentOf(0, [Buffer.from("x")])]);
    const { wire } = requestSigner(this.#config, 0 as Author, this.#sign)(1, payload);
    this.#send(2, { type: "request", wire });
  }

  onMessage(message: PbftMessage): void {
    if (message.type === "propose")
      this.#send(favouredWriter, { type: "vote", vote: this.#vote(message.vote), ...status() });
    if (message.type !== "view-change") return;
    if (this.#viewChanges.size === 0 && message.change.author === 2) this.#prepareAtOne();
    this.#viewChanges.set(message.change.author, message);
    this.#reopen(message.change.view);
  }

  /** Writer 1 votes for a batch, and leaves the view before the vote of the favoured writer reaches it. */
  #prepareAtOne(): void {
    const last = genesisBatch(this.#config);
    const batch = nextBatch(last, [], Math.max(last.tsMs, Date.now()));
    const vote = this.#vote({ phase: "prepare", view: 0, ...batch });
    const proposal = { type: "propose", batch: batch.wire, vote, ...status() } as const;
    const change = this.#change(lastView);
    const viewChange = {
      type: "view-change",
      change,
      certificate: undefined,
      ...status(),
    } as const;
    this.#send(1, proposal);
    this.#send(2, viewChange);
    setTimeout(() => {
      this.#send(1, viewChange);
      this.#send(favouredWriter, proposal);
    }, voteDelayMs).unref();
  }

  #reopen(view: number): void {
    const [a, b] = [this.#viewChanges.get(1), this.#viewChanges.get(2)];
    if (view % 4 === 0 || a?.change.view !== view || b?.change.view !== view) return;
    const { certificate } = isHigher(b.change.tip, a.change.tip) ? b : a;
    const newView = { view, changes: [a.change, b.change, this.#change(view)], certificate };
    this.#send(view % 4 === 2 ? 1 : 2, { type: "new-view", newView });
  }

  #vote({ phase, view, index, digest }: Omit<Vote, "author" | "signature">): Vote {
    const point = { phase, view, index, digest };
    return { ...point, author: 0 as Author, signature: this.#sign(voteBytes(this.#config, point)) };
  }

  #change(view: number): ViewChangeMessage["change"] {
    const change = { view, tip: genesisTip(this.#config), isReturning: false };
    const signature = this.#sign(viewChangeBytes(this.#config, change));
    return { ...change, author: 0 as Author, signature };
  }
}

const status = (): Pick<ViewChangeMessage, "accepted" | "clockMs"> => ({
  accepted: 0,
  clockMs: Date.now(),
});

function decodeFrame(frame: Uint8Array): PbftMessage | undefined {
  const decoded = isPbftMessage(frame) ? decodePbftMessage(frame) : undefined;
  return decoded?.ok === true ? decoded.value : undefined;
}

function isSequentialVote(frame: Uint8Array): boolean {
  const decoded = isMessage(frame) ? decodeMessage(frame) : undefined;
  return decoded?.ok === true && "vote" in decoded.value;
}

/**
 * Makes a writer send a second new-view message for each view. That is possible for the first of four writers that run
 * pipelined PBFT or the collector algorithm; any other writer merely casts no votes.
 */
export function withSecondOpenings(honest: HostPorts, loadKey: KeyLoader): HostPorts {
  let currentHost: (() => { readonly network: Network }) | undefined;
  const openLinks: HostPorts["openLinks"] = async (options) => {
    const sessions = new Map<number, LinkId>();
    const connected = new Set<Author>();
    let attacker: Reopener | undefined;
    const send: Send = (peer, message) => {
      const to = sessions.get(peer);
      if (to !== undefined) links.send(to, encodePbftMessage(message));
    };
    const begin = async ({ network }: { readonly network: Network }): Promise<void> => {
      attacker = new Reopener(network, await loadKey("block", network), send);
      attacker.begin();
    };
    const isFirstOfFour = options.self === 0 && options.peers.length === 3;
    const onMessage = (peer: Author, message: PbftMessage): void => {
      attacker?.onMessage(message);
      const isLast = !connected.has(peer) && connected.add(peer).size === options.peers.length;
      // By then its own hello messages have been sent, which must be the first frames of a link.
      if (isLast && isFirstOfFour)
        setTimeout(() => currentHost && void begin(currentHost()), voteDelayMs).unref();
    };
    const { events } = options;
    const links = await honest.openLinks({
      ...options,
      events: override(events, {
        up: (peer, session, release) => {
          sessions.set(peer, { peer, session });
          events.up(peer, session, release);
        },
        frame: (peer, frame) => {
          const message = decodeFrame(frame);
          if (message !== undefined) onMessage(peer, message);
          return events.frame(peer, frame);
        },
      }),
    });
    const maySend = (frame: Uint8Array): boolean =>
      harmless.has(decodeFrame(frame)?.type ?? "hello") && !isSequentialVote(frame);
    return override(links, {
      send: (to, frame) => {
        if (maySend(frame)) links.send(to, frame);
      },
      broadcast: (to, frame) => {
        if (maySend(frame)) links.broadcast(to, frame);
      },
    });
  };
  const openGateway: HostPorts["openGateway"] = (host, ...args) => {
    currentHost = host;
    return honest.openGateway(host, ...args);
  };
  return { ...honest, openGateway, openLinks };
}
