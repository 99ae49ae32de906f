import { randomBytes } from "node:crypto";
import { Prng, type Result } from "../../../core/base/index.ts";
import {
  type Encounter,
  Gossip,
  type GossipHost,
  isCurrent,
  type MirrorRecord,
  nextMadeS,
  noProgress,
  Places,
  type Progress,
  type SignedRecord,
  signRecord,
} from "../../../core/broadcast/index.ts";
import type { Network } from "../../../core/committee/index.ts";
import type { Signer, Verifier } from "../../../core/crypto/index.ts";
import { AuditRoll } from "../../../core/durability/index.ts";
import { Holding } from "../../../core/mirror/index.ts";
import { askBytes, hostOf, isPrivateAddress, type Reach } from "../../shared/http/index.ts";
import type { NeighbourReport } from "../gateway/index.ts";
import type { Log } from "../telemetry/index.ts";

/** Time-out for the answer of a neighbour, milliseconds. */
const timeoutMs = 5000;
/** Interval at which this host signs its record anew, milliseconds. Others forget a record after an hour. */
const renewMs = 1_500_000;
const answerBytesMax = 65_536;

/** What a host offers to others, from its configuration. */
export interface MirrorOffer {
  /** False if this host tells nobody about itself. */
  readonly offer: boolean;
  readonly places: number;
  readonly labels: MirrorRecord["labels"];
}

/** The host in its present epoch, as far as the exchange with neighbours needs it. */
export interface Neighbourly {
  readonly network: Network;
  progress(): Progress;
  /**
   * The newest height that it serves, the first one whose content it keeps, and patterns of the trees that it holds.
   */
  holds(): Pick<MirrorRecord, "height" | "from" | "trees">;
  /** Called when the host at `url`, which this one may follow, reports its progress. */
  heard(url: string, progress: Progress): void;
}

/** Exchanges progress and addresses with other hosts of the network, readers and writers, through all epochs. */
export class Neighbours {
  /** Name under which sources keep a place for this host. A new one in each epoch would take a new place each time. */
  readonly followerName: string = randomBytes(8).toString("hex");
  readonly places: Places;
  /** The mirrors that this host audits, if it is a writer. */
  readonly roll: AuditRoll | undefined;
  /** Bytes that this host can still spend on trees that too few others hold. */
  room = 0;
  readonly #signer: Signer;
  readonly #group: Network["group"];
  readonly #log: Log;
  readonly #gossip: Gossip;
  readonly #offer: MirrorOffer;
  /** Bound: the other writers of the present epoch. */
  #anchors: ReturnType<GossipHost["anchors"]> = [];
  #member: Network["writers"][number] | undefined;
  /** Whether all writers have private addresses. Then the readers may have private ones too. */
  #isWithin = false;
  #url: string | undefined;
  #record: { readonly signed: SignedRecord; readonly untilMs: number } | undefined;
  #of: Omit<Neighbourly, "network"> = {
    progress: () => noProgress,
    holds: () => ({ height: 0, from: 1, trees: [] }),
    heard: () => undefined,
  };
  #timer: NodeJS.Timeout | undefined;
  readonly #stop = new AbortController();

  constructor(of: {
    readonly network: Network;
    readonly signer: Signer;
    readonly verifier: Verifier;
    readonly log: Log;
    readonly offer: MirrorOffer;
    /** Interval at which a writer audits each mirror, seconds; `undefined` for a reader. */
    readonly auditEveryS: number | undefined;
  }) {
    const { network, signer, verifier } = of;
    this.#signer = signer;
    this.#group = network.group;
    this.#log = of.log;
    this.#offer = of.offer;
    this.places = new Places(of.offer.places);
    this.roll = of.auditEveryS === undefined ? undefined : new AuditRoll(of.auditEveryS);
    this.#gossip = new Gossip({
      ...{ group: network.group, key: signer.publicKey, verifier },
      random: new Prng(randomBytes(4).readUInt32LE()),
      secret: randomBytes(32),
      anchors: () => this.#anchors,
      isAnchor: () => this.#member !== undefined,
      own: () => this.#own(),
      progress: () => this.#of.progress(),
      heard: (url, progress) => this.#of.heard(url, progress),
      mayAsk: (url) => this.#mayAsk(url),
      roll: this.roll,
    });
  }

  /** Base URLs of neighbours that answered there. */
  get urls(): readonly string[] {
    return this.#gossip.sources;
  }

  /** Returns the base URLs of neighbours that hold a path of a tree. */
  holding(tree: string, path: string): readonly string[] {
    const met = new Set(this.urls);
    return this.#gossip.view.neighbours
      .filter(({ url, trees }) => met.has(url) && new Holding(trees).has(tree, path))
      .map(({ url }) => url);
  }

  /** Returns the public report on this host's neighbours. `follows` are the hosts that it follows. */
  report(follows: readonly string[]): NeighbourReport {
    return {
      url: this.#own()?.url ?? null,
      writers: this.#anchors.map(({ url }) => url),
      follows,
      followers: this.places.taken,
      places: this.places.capacity,
      neighbours: this.#gossip.view.neighbours.map(
        ({ url, key, height, labels, madeS: saidS }) => ({
          ...{ url, key, height, labels, saidS },
          isMet: this.#gossip.hasMet(key),
        }),
      ),
    };
  }

  /** Switches to the host's run in its next epoch. */
  serve(of: Neighbourly): void {
    this.#of = of;
    const { writers } = of.network;
    this.#isWithin = writers.every(({ http }) => isPrivateAddress(hostOf(http)));
    this.#member = writers.find(({ nodeKey }) => nodeKey === this.#signer.publicKey);
    this.#anchors = writers
      .filter(({ nodeKey }) => nodeKey !== this.#signer.publicKey)
      .map(({ http: url, nodeKey: key }) => ({ url, key }));
  }

  /** Starts to meet neighbours. `url` is where others reach this host; `undefined` if they cannot. */
  start(url: string | undefined): void {
    this.#url = url;
    this.#look();
  }

  stop(): void {
    this.#stop.abort();
    clearTimeout(this.#timer);
  }

  /** Looks for other neighbours, because those that this host followed withheld news. */
  renew(): void {
    this.#log.warn({}, "no neighbour passed on the latest news; looking for other neighbours");
    this.#gossip.renew();
  }

  /** Answers the exchange of another host. Faults: MALFORMED_*, BAD_SIGNATURE. */
  answer(message: Uint8Array): Result<Uint8Array> {
    return this.#gossip.asked(message, Date.now());
  }

  #look(): void {
    if (this.#stop.signal.aborted) return;
    const encounter = this.#gossip.due(Date.now());
    if (encounter !== undefined) void this.#meet(encounter);
    const inMs = Math.max(10, this.#gossip.wakeMs - Date.now());
    this.#timer = setTimeout(() => this.#look(), inMs).unref();
  }

  async #meet(encounter: Encounter): Promise<void> {
    const answer = await this.#ask(encounter).catch((error: unknown) => {
      this.#log.debug({ url: encounter.url, reason: String(error) }, "a neighbour did not answer");
      return undefined;
    });
    if (!this.#stop.signal.aborted) this.#gossip.answered(encounter, answer, Date.now());
  }

  #ask({ url, message }: Encounter): Promise<Uint8Array> {
    return askBytes(`${url}/.smalti/v1/exchange`, answerBytesMax, {
      method: "POST",
      headers: { "content-type": "application/octet-stream" },
      body: message,
      timeoutMs,
      signal: this.#stop.signal,
      reach: this.reach,
    });
  }

  // ── addresses that others chose ──

  #mayAsk(url: string): boolean {
    if (!/^https?:\/\/[^\s/@]+$/.test(url) || !URL.canParse(url)) return false;
    return this.#isWithin || !isPrivateAddress(hostOf(url));
  }

  /**
   * For all requests to hosts that this one knows from others. Only writers may be in a private network: their addresses
   * are in the genesis or signed by administrators, so no stranger chose them.
   */
  readonly reach: Reach = (url) =>
    this.#isWithin || this.#anchors.some((anchor) => url.startsWith(`${anchor.url}/`));

  // ── what this host says of itself ──

  #own(): SignedRecord | undefined {
    const url = this.#member?.http ?? this.#url;
    if (url === undefined || !this.#offer.offer || !this.#mayAsk(url)) return undefined;
    const { signed, untilMs = 0 } = this.#record ?? {};
    const holds = this.#of.holds();
    const nowS = Math.floor(Date.now() / 1000);
    const isSame = signed?.url === url && signed.trees === holds.trees && isCurrent(signed, nowS);
    if (!isSame || performance.now() > untilMs) {
      const { places, labels } = this.#offer;
      const madeS = nextMadeS(signed, nowS);
      const about = { url, ...holds, room: this.room, places, labels, madeS };
      const record = signRecord(this.#group, about, this.#signer);
      this.#record = { signed: record, untilMs: performance.now() + renewMs };
      this.roll?.hear(record, madeS);
    }
    return this.#record?.signed;
  }
}
