import type { HostPorts } from "../../src/app/host/node/index.ts";
import type { Author, LinkId } from "../../src/core/base/index.ts";
import type { Network } from "../../src/core/committee/index.ts";
import { encodePayload, segmentOf } from "../../src/core/consensus/index.ts";
import type { Signer } from "../../src/core/crypto/index.ts";
import {
  decodePbftMessage,
  encodePbftMessage,
  genesisBatch,
  genesisTip,
  isHigher,
  isPbftMessage,
  nextBatch,
  type PbftMessage,
  pbftConfigOf,
  requestSigner,
  type Vote,
  viewChangeBytes,
  voteBytes,
} from "../../src/core/pbft/index.ts";
import type { KeyOf } from "./keys.ts";
import { over } from "./over.ts";

type Leaving = Extract<PbftMessage, { readonly type: "view-change" }>;
type Say = (to: number, message: PbftMessage) => void;

/** The writer for which alone the liar votes. It is the only one that sees a batch prepared in a failing view. */
const favourite = 3;
/** With one honest writer's view change, one for this view takes every other writer along. */
const lastView = 2 ** 32 - 1;
/** Time in which a writer votes for a proposal, milliseconds. */
const votedMs = 50;
/** What the liar's unmodified machine may still say: nothing that helps to order. */
const harmless: ReadonlySet<string> = new Set(["hello", "fetch", "sync", "nudge"]);

/**
 * The first primary of four writers. It arranges that only one of the others sees its first batch prepared. From then
 * on, two quorums justify different bases for each view, and it shows one writer the opening with the lower base.
 */
class Reopener {
  readonly #config: ReturnType<typeof pbftConfigOf>;
  readonly #sign: (message: Uint8Array) => Uint8Array;
  readonly #say: Say;
  /** The newest view change of each writer. */
  readonly #left = new Map<number, Leaving>();

  constructor(network: Network, signer: Signer, say: Say) {
    this.#config = pbftConfigOf(network);
    this.#sign = (message) => signer.sign(message);
    this.#say = say;
  }

  /** Makes writer 2 wait for a request that nobody else has, until it leaves the first view alone. */
  begin(): void {
    const payload = encodePayload([segmentOf(0, [Buffer.from("x")])]);
    const { wire } = requestSigner(this.#config, 0 as Author, this.#sign)(1, payload);
    this.#say(2, { type: "request", wire });
  }

  hear(said: PbftMessage): void {
    if (said.type === "propose")
      this.#say(favourite, { type: "vote", vote: this.#vote(said.vote), ...aside() });
    if (said.type !== "view-change") return;
    if (this.#left.size === 0 && said.change.author === 2) this.#prepareAtOne();
    this.#left.set(said.change.author, said);
    this.#reopen(said.change.view);
  }

  /** Writer 1 votes for a batch, and leaves the view before the favourite's vote reaches it. */
  #prepareAtOne(): void {
    const last = genesisBatch(this.#config);
    const batch = nextBatch(last, [], Math.max(last.tsMs, Date.now()));
    const vote = this.#vote({ phase: "prepare", view: 0, ...batch });
    const proposal = { type: "propose", batch: batch.wire, vote, ...aside() } as const;
    const change = this.#change(lastView);
    const leaving = { type: "view-change", change, certificate: undefined, ...aside() } as const;
    this.#say(1, proposal);
    this.#say(2, leaving);
    setTimeout(() => {
      this.#say(1, leaving);
      this.#say(favourite, proposal);
    }, votedMs).unref();
  }

  #reopen(view: number): void {
    const [a, b] = [this.#left.get(1), this.#left.get(2)];
    if (view % 4 === 0 || a?.change.view !== view || b?.change.view !== view) return;
    const { certificate } = isHigher(b.change.tip, a.change.tip) ? b : a;
    const opening = { view, changes: [a.change, b.change, this.#change(view)], certificate };
    this.#say(view % 4 === 2 ? 1 : 2, { type: "opening", opening });
  }

  #vote({ phase, view, index, digest }: Omit<Vote, "author" | "signature">): Vote {
    const point = { phase, view, index, digest };
    return { ...point, author: 0 as Author, signature: this.#sign(voteBytes(this.#config, point)) };
  }

  #change(view: number): Leaving["change"] {
    const change = { view, tip: genesisTip(this.#config), isReturning: false };
    const signature = this.#sign(viewChangeBytes(this.#config, change));
    return { ...change, author: 0 as Author, signature };
  }
}

const aside = (): Pick<Leaving, "accepted" | "clockMs"> => ({ accepted: 0, clockMs: Date.now() });

function messageIn(frame: Uint8Array): PbftMessage | undefined {
  const read = isPbftMessage(frame) ? decodePbftMessage(frame) : undefined;
  return read?.ok === true ? read.value : undefined;
}

/**
 * Makes a writer hand out second openings of views. That is possible for the first of four writers that run PBFT or the
 * collector; in any other place, it only casts no votes.
 */
export function reopening(honest: HostPorts, keyOf: KeyOf): HostPorts {
  let now: (() => { readonly network: Network }) | undefined;
  const openLinks: HostPorts["openLinks"] = async (options) => {
    const sessions = new Map<number, LinkId>();
    const greeted = new Set<Author>();
    let liar: Reopener | undefined;
    const say: Say = (peer, message) => {
      const to = sessions.get(peer);
      if (to !== undefined) links.send(to, encodePbftMessage(message));
    };
    const begin = async ({ network }: { readonly network: Network }): Promise<void> => {
      liar = new Reopener(network, await keyOf("block", network), say);
      liar.begin();
    };
    const isPlaced = options.self === 0 && options.peers.length === 3;
    const hear = (peer: Author, said: PbftMessage): void => {
      liar?.hear(said);
      const isLast = !greeted.has(peer) && greeted.add(peer).size === options.peers.length;
      // By then its own greetings have left, which must be the first frames of a link.
      if (isLast && isPlaced) setTimeout(() => now && void begin(now()), votedMs).unref();
    };
    const { events } = options;
    const links = await honest.openLinks({
      ...options,
      events: over(events, {
        up: (peer, session, release) => {
          sessions.set(peer, { peer, session });
          events.up(peer, session, release);
        },
        frame: (peer, frame) => {
          const said = messageIn(frame);
          if (said !== undefined) hear(peer, said);
          return events.frame(peer, frame);
        },
      }),
    });
    const mayLeave = (frame: Uint8Array): boolean =>
      harmless.has(messageIn(frame)?.type ?? "hello");
    return over(links, {
      send: (to, frame) => {
        if (mayLeave(frame)) links.send(to, frame);
      },
      broadcast: (to, frame) => {
        if (mayLeave(frame)) links.broadcast(to, frame);
      },
    });
  };
  const openGateway: HostPorts["openGateway"] = (served, ...at) => {
    now = served;
    return honest.openGateway(served, ...at);
  };
  return { ...honest, openGateway, openLinks };
}
