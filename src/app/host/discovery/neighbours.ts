import { randomBytes } from "node:crypto";
import { Prng, type Result } from "../../../core/base/index.ts";
import {
  FollowerSlots,
  Gossip,
  type GossipHost,
  type GossipRequest,
  isCurrent,
  type MirrorRecord,
  nextRecordTimeS,
  noProgress,
  type Progress,
  type SignedRecord,
  signRecord,
} from "../../../core/broadcast/index.ts";
import type { Network } from "../../../core/committee/index.ts";
import type { Signer, Verifier } from "../../../core/crypto/index.ts";
import { AuditSchedule } from "../../../core/durability/index.ts";
import { MirroredSet } from "../../../core/mirror/index.ts";
import { call, exchangeEndpoint, type NeighbourReport } from "../../shared/api/index.ts";
import { hasLocalCode, hostOf, isPrivateAddress, type SsrfGuard } from "../../shared/http/index.ts";
import type { Log } from "../telemetry/index.ts";

/** Timeout for a neighbour's response, milliseconds. */
const timeoutMs = 5000;
/** Interval at which this host signs its mirror record again, milliseconds. Others forget a record after an hour. */
const renewMs = 1_500_000;

/** What a host offers to others, from its configuration. */
export interface MirrorOffer {
  /** False if this host does not advertise itself. */
  readonly offer: boolean;
  readonly places: number;
  readonly labels: MirrorRecord["labels"];
}

/** What gossip needs from the host in its current epoch. */
export interface GossipEpoch {
  readonly network: Network;
  progress(): Progress;
  /**
   * The newest height that the host serves, the first one whose content it keeps, and patterns of the trees it mirrors.
   */
  holds(): Pick<MirrorRecord, "height" | "from" | "trees">;
  /** Called when the host at `url`, which this one may follow, reports its progress. */
  heard(progress: Progress): void;
}

const isBaseUrl = (url: string): boolean => /^https?:\/\/[^\s/@]+$/.test(url) && URL.canParse(url);

/** Gossips progress and addresses with other hosts of the network, readers and writers. It lives across epochs. */
export class Neighbours {
  /**
   * Name under which sources reserve a follower slot for this host. A new name in each epoch would take another slot.
   */
  readonly followerName: string = randomBytes(8).toString("hex");
  readonly followerSlots: FollowerSlots;
  /** The mirrors that this host audits, if it is a writer. */
  readonly roll: AuditSchedule | undefined;
  /** Spare capacity for trees that too few other hosts mirror, bytes. */
  spareBytes = 0;
  readonly #signer: Signer;
  readonly #group: Network["group"];
  readonly #log: Log;
  readonly #gossip: Gossip;
  readonly #offer: MirrorOffer;
  /** Bound: the other writers of the current epoch. */
  #otherWriters: ReturnType<GossipHost["bootstrapPeers"]> = [];
  #member: Network["writers"][number] | undefined;
  readonly #allowPrivate: boolean;
  /** Whether readers may have private addresses: the operator allows it, or all writers have such addresses. */
  #isPrivateNetwork = false;
  #hasWarnedOfPrivateAddress = false;
  #url: string | undefined;
  #record: { readonly signed: SignedRecord; readonly untilMs: number } | undefined;
  #epoch: Omit<GossipEpoch, "network"> = {
    progress: () => noProgress,
    holds: () => ({ height: 0, from: 1, trees: [] }),
    heard: () => undefined,
  };
  #timer: NodeJS.Timeout | undefined;
  readonly #stop = new AbortController();

  constructor(deps: {
    readonly network: Network;
    readonly signer: Signer;
    readonly verifier: Verifier;
    readonly log: Log;
    readonly offer: MirrorOffer;
    /** Whether to contact mirrors with private addresses, whatever addresses the writers have. */
    readonly allowPrivate: boolean;
    /** Interval at which a writer audits each mirror, seconds; `undefined` for a reader. */
    readonly auditEveryS: number | undefined;
  }) {
    const { network, signer, verifier } = deps;
    this.#signer = signer;
    this.#group = network.group;
    this.#log = deps.log;
    this.#offer = deps.offer;
    this.#allowPrivate = deps.allowPrivate;
    this.followerSlots = new FollowerSlots(deps.offer.places);
    this.roll = deps.auditEveryS === undefined ? undefined : new AuditSchedule(deps.auditEveryS);
    this.#gossip = new Gossip({
      group: network.group,
      key: signer.publicKey,
      verifier,
      random: new Prng(randomBytes(4).readUInt32LE()),
      secret: randomBytes(32),
      bootstrapPeers: () => this.#otherWriters,
      isBootstrapPeer: () => this.#member !== undefined,
      ownRecord: () => this.#ownRecord(),
      progress: () => this.#epoch.progress(),
      onClaim: (_, progress) => this.#epoch.heard(progress),
      mayContact: (url) => this.#mayContact(url),
      roll: this.roll,
    });
  }

  /** Base URLs of the neighbours that have responded at their advertised address. */
  get urls(): readonly string[] {
    return this.#gossip.sources;
  }

  /** Returns the base URLs of neighbours that hold a path of a tree. */
  urlsHolding(tree: string, path: string): readonly string[] {
    const reachable = new Set(this.urls);
    return this.#gossip.view.neighbours
      .filter(({ url, trees }) => reachable.has(url) && new MirroredSet(trees).has(tree, path))
      .map(({ url }) => url);
  }

  /** Returns the public report on this host's neighbours. `follows` are the hosts that it follows. */
  report(follows: readonly string[]): NeighbourReport {
    return {
      url: this.#ownRecord()?.url ?? null,
      writers: this.#otherWriters.map(({ url }) => url),
      follows,
      followers: this.followerSlots.taken,
      places: this.followerSlots.capacity,
      neighbours: this.#gossip.view.neighbours.map(
        ({ url, key, height, labels, madeS: saidS }) => ({
          url,
          key,
          height,
          labels,
          saidS,
          isMet: this.#gossip.isConfirmed(key),
        }),
      ),
    };
  }

  /** Switches to the host's next epoch. */
  enterEpoch(epoch: GossipEpoch): void {
    this.#epoch = epoch;
    const { writers } = epoch.network;
    // Names are not resolved here: within a cloud's network, public names often resolve to private addresses.
    this.#isPrivateNetwork =
      this.#allowPrivate || writers.every(({ http }) => isPrivateAddress(hostOf(http)));
    this.#member = writers.find(({ nodeKey }) => nodeKey === this.#signer.publicKey);
    this.#otherWriters = writers
      .filter(({ nodeKey }) => nodeKey !== this.#signer.publicKey)
      .map(({ http: url, nodeKey: key }) => ({ url, key }));
  }

  /** Starts to gossip. `url` is where others reach this host; `undefined` if they cannot. */
  start(url: string | undefined): void {
    this.#url = url;
    this.#poll();
  }

  stop(): void {
    this.#stop.abort();
    clearTimeout(this.#timer);
  }

  /** Looks for other neighbours, because those that this host followed withheld new commits. */
  renew(): void {
    this.#log.warn({}, "no neighbour passed on the latest commits; looking for other neighbours");
    this.#gossip.renew();
  }

  /** Responds to another host's gossip message. Error codes: MALFORMED_*, BAD_SIGNATURE. */
  respond(message: Uint8Array): Result<Uint8Array> {
    return this.#gossip.onRequest(message, Date.now());
  }

  #poll(): void {
    if (this.#stop.signal.aborted) return;
    const encounter = this.#gossip.due(Date.now());
    if (encounter !== undefined) void this.#gossipWith(encounter);
    const delayMs = Math.max(10, this.#gossip.wakeMs - Date.now());
    this.#timer = setTimeout(() => this.#poll(), delayMs).unref();
  }

  async #gossipWith(encounter: GossipRequest): Promise<void> {
    const response = await this.#send(encounter).catch((error: unknown) => {
      if (hasLocalCode(error, "WITHIN_NETWORK")) this.#warnOfPrivateAddress(encounter.url);
      this.#log.debug({ url: encounter.url, reason: String(error) }, "a neighbour did not respond");
      return undefined;
    });
    if (!this.#stop.signal.aborted) this.#gossip.onResponse(encounter, response, Date.now());
  }

  #send({ url, message }: GossipRequest): Promise<Uint8Array> {
    const options = {
      body: message,
      timeoutMs,
      signal: this.#stop.signal,
      ssrfGuard: this.ssrfGuard,
    };
    return call(url, exchangeEndpoint, {}, options);
  }

  // ── SSRF guard for addresses that other hosts chose ──

  #isBlocked(url: string): boolean {
    return !this.#isPrivateNetwork && isPrivateAddress(hostOf(url));
  }

  #mayContact(url: string): boolean {
    if (!isBaseUrl(url)) return false;
    if (!this.#isBlocked(url)) return true;
    this.#warnOfPrivateAddress(url);
    return false;
  }

  /** Warns only once, because anybody can announce such addresses. */
  #warnOfPrivateAddress(url: string): void {
    if (this.#hasWarnedOfPrivateAddress) return;
    this.#hasWarnedOfPrivateAddress = true;
    this.#log.warn(
      { url },
      "a mirror with a private address is not used as a source; if this whole network is private, set [mirror] private_network = true on every host",
    );
  }

  /**
   * The SSRF guard for all requests to hosts that were learnt through gossip. Only writers may be in a private network:
   * their addresses are in the genesis or signed by administrators, so no untrusted party chose them.
   */
  readonly ssrfGuard: SsrfGuard = (url) =>
    this.#isPrivateNetwork || this.#otherWriters.some((writer) => url.startsWith(`${writer.url}/`));

  // ── this host's mirror record ──

  #ownRecord(): SignedRecord | undefined {
    const url = this.#member?.http ?? this.#url;
    if (url === undefined || !this.#offer.offer || !isBaseUrl(url) || this.#isBlocked(url))
      return undefined;
    const { signed, untilMs = 0 } = this.#record ?? {};
    const mirrored = this.#epoch.holds();
    const nowS = Math.floor(Date.now() / 1000);
    const isUnchanged =
      signed?.url === url && signed.trees === mirrored.trees && isCurrent(signed, nowS);
    if (!isUnchanged || performance.now() > untilMs) {
      const { places: followerSlots, labels } = this.#offer;
      const madeS = nextRecordTimeS(signed, nowS);
      const fields = {
        url,
        ...mirrored,
        spareBytes: this.spareBytes,
        followerSlots,
        labels,
        madeS,
      };
      const record = signRecord(this.#group, fields, this.#signer);
      this.#record = { signed: record, untilMs: performance.now() + renewMs };
      this.roll?.add(record, madeS);
    }
    return this.#record?.signed;
  }
}
