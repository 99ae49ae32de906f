import { type KeyObject, X509Certificate } from "node:crypto";
import { setMaxListeners } from "node:events";
import { createConnection, type Socket } from "node:net";
import { setImmediate } from "node:timers/promises";
import { connect, createServer, type Server, type TLSSocket } from "node:tls";
import {
  type Author,
  Backoff,
  CodedError,
  KeyedRateLimiter,
  type LinkId,
  limits,
  type PublicKey,
} from "../../core/base/index.ts";
import { dial } from "../dial/index.ts";
import { createSelfSigned, type TlsCertificate } from "./certificate.ts";
import { FrameReader, framed } from "./frames.ts";
import { Handshakes, handshakeMs } from "./handshakes.ts";
import { Heartbeats, type Liveness, livenessTickMs, Probes } from "./liveness.ts";

/** A writer to link to. */
export interface LinkPeer {
  readonly author: Author;
  readonly nodeKey: PublicKey;
  /** `host:port`. */
  readonly address: string;
}

/** Callbacks about the links. */
export interface LinkEvents {
  /**
   * `session` is larger than that of every earlier link. `release` is the smalti release that the peer claims to run;
   * `undefined` if the peer is too old to report it.
   */
  up(peer: Author, session: number, release: string | undefined): void;
  /** A peer has proved its identity from this IP address. */
  located?(peer: Author, ip: string): void;
  down(peer: Author, reason: string): void;
  /**
   * Delivers a received frame. Returns this peer's bytes that wait to be processed. Above `peerInboxBytesMax`, reading
   * from the peer pauses until {@link Links.drained}.
   */
  frame(peer: Author, frame: Buffer): number;
  /** Reports a refused connection, for the log and the metrics. */
  refused(reason: string): void;
}

/** Exponential backoff between attempts to dial a peer. Restarted writers reconnect within 1.5 times `maxMs`. */
const redialDelay = { firstMs: 100, maxMs: 1000 };
/** Rate limit for new links per peer. Each one costs a hello and a response with what the peer lacks. */
const newLinkRate = { everyMs: 1000, burst: 8 };
/** The ALPN name with which both ends promise heartbeats. */
const heartbeatProtocol = "smalti/1+heartbeat";
const protocols = [heartbeatProtocol, "smalti/1"];

interface Link {
  readonly socket: TLSSocket;
  readonly peer: Author;
  readonly session: number;
  readonly liveness: Liveness;
  /** The parts of frames that the system has not taken yet. */
  queuedParts: number;
}

/** Opens the links between writers. They use TLS 1.3, and both ends prove the identity that the configuration names. */
export async function openLinks(options: {
  readonly identity: { readonly publicKey: PublicKey; readonly seed: Uint8Array };
  readonly self: Author;
  readonly listen: { readonly host: string; readonly port: number };
  readonly peers: readonly LinkPeer[];
  readonly events: LinkEvents;
  /** Replaces the limits of each link: on one frame, on the frames that wait to be sent, and on those not yet processed. */
  readonly bytesMax?: number | undefined;
  /** The release of smalti that this host runs, for its peers. */
  readonly release: string;
}): Promise<Links> {
  const links = new Links(options, createSelfSigned(options.identity, options.release));
  await links.open();
  return links;
}

/** The links to all other writers: dialled or accepted, authenticated by key, with back-pressure. */
export class Links {
  readonly #self: Author;
  readonly #listen: { readonly host: string; readonly port: number };
  /** Bound: the other writers; constant. */
  readonly #peers: readonly LinkPeer[];
  readonly #events: LinkEvents;
  readonly #bytesMax: number | undefined;
  readonly #certificate: TlsCertificate;
  readonly #server: Server;
  /** Bound: one per writer; a newer link replaces it, and a lost one is removed. */
  readonly #links = new Map<Author, Link>();
  /** Bound: one per writer. */
  readonly #timers = new Map<Author, NodeJS.Timeout>();
  /** Bound: one per writer. */
  readonly #bannedUntil = new Map<Author, number>();
  readonly #newLinkLimiter = new KeyedRateLimiter<Author>(newLinkRate);
  /** Bound: one connection per dialled writer; removed when it closes. */
  readonly #connecting = new Set<TLSSocket>();
  readonly #handshakes = new Handshakes();
  #livenessTimer: NodeJS.Timeout | undefined;
  #sessions = 0;
  #sentBytes = 0;
  readonly #stop = new AbortController();

  constructor(
    options: {
      readonly self: Author;
      readonly listen: { readonly host: string; readonly port: number };
      readonly peers: readonly LinkPeer[];
      readonly events: LinkEvents;
      readonly bytesMax?: number | undefined;
    },
    certificate: TlsCertificate,
  ) {
    // Each peer that is being dialled adds a listener.
    setMaxListeners(0, this.#stop.signal);
    this.#self = options.self;
    this.#listen = options.listen;
    this.#peers = options.peers;
    this.#events = options.events;
    this.#bytesMax = options.bytesMax;
    this.#certificate = certificate;
    this.#server = createServer(
      {
        ...certificate,
        minVersion: "TLSv1.3",
        requestCert: true,
        // Certificates are self-signed. Their keys are compared instead.
        rejectUnauthorized: false,
        handshakeTimeout: handshakeMs,
        ALPNProtocols: protocols,
      },
      (socket) => this.#onIncoming(socket),
    );
    this.#server.on("connection", (socket: Socket) => this.#handshakes.add(socket));
    this.#server.on("tlsClientError", (error) =>
      this.#events.refused(`handshake: ${error.message}`),
    );
  }

  /** Listens, and dials every peer with a higher index. Peers with a lower one dial this host. */
  async open(): Promise<void> {
    await new Promise<void>((resolve, reject) => {
      this.#server.once("error", reject);
      this.#server.listen(this.#listen.port, this.#listen.host, () => resolve());
    });
    this.#livenessTimer = setInterval(() => this.#checkLiveness(), livenessTickMs);
    for (const peer of this.#peers) {
      if (peer.author <= this.#self) continue;
      const backoff = new Backoff(redialDelay);
      // The first delay is for a link that was up, so a failed attempt starts with the second.
      backoff.next();
      this.#dial(peer, backoff);
    }
  }

  /** The port on which it listens. */
  get port(): number {
    const address = this.#server.address();
    return typeof address === "object" && address !== null ? address.port : 0;
  }

  /** Bytes of the host's frames that were sent on all links so far, before TLS. */
  get sentBytes(): number {
    return this.#sentBytes;
  }

  /** Sends a frame on a link, if it is still up. Drops the link if the peer reads too slowly. */
  send({ peer, session }: LinkId, frame: Uint8Array): void {
    const link = this.#links.get(peer);
    if (link?.session === session) this.#write(link, frame, framed(frame));
  }

  /** Resolves once the system has taken all frames that were sent on a link, or the link is down. */
  whenSent({ peer, session }: LinkId): Promise<void> {
    const link = this.#links.get(peer);
    if (link?.session !== session) return Promise.resolve();
    return new Promise((resolve) => void link.socket.write(new Uint8Array(0), () => resolve()));
  }

  broadcast(to: readonly LinkId[], frame: Uint8Array): void {
    const parts = framed(frame);
    for (const { peer, session } of to) {
      const link = this.#links.get(peer);
      if (link?.session === session) this.#write(link, frame, parts);
    }
  }

  #write(link: Link, frame: Uint8Array, parts: readonly Uint8Array[]): void {
    const length = parts.reduce((sum, part) => sum + part.length, 0);
    const queuedBytes = link.socket.writableLength + link.queuedParts * limits.frameOverheadBytes;
    if (queuedBytes + length > (this.#bytesMax ?? limits.peerQueueBytesMax))
      return this.#drop(link, "the peer is too slow");
    // Corking joins all writes of one event-loop iteration.
    if (link.socket.writableCorked === 0) {
      link.socket.cork();
      process.nextTick(() => link.socket.uncork());
    }
    link.queuedParts += parts.length;
    for (const part of parts) link.socket.write(part, () => link.queuedParts--);
    link.liveness.onSent(frame);
    if (frame !== link.liveness.keepAliveFrame) this.#sentBytes += length;
  }

  /** Keeps idle links alive, and drops silent ones. The end that dialled a dropped link dials again. */
  #checkLiveness(): void {
    for (const link of this.#links.values()) {
      const { keepAliveFrame } = link.liveness;
      const action = link.liveness.tick(!link.socket.isPaused());
      if (action === "send") this.#write(link, keepAliveFrame, framed(keepAliveFrame));
      if (action === "drop") this.#drop(link, "the peer is silent");
    }
  }

  get #inboxBytesMax(): number {
    return this.#bytesMax ?? limits.peerInboxBytesMax;
  }

  /** Resumes reading from a peer, if few of its bytes still wait to be processed. */
  drained(peer: Author, queuedBytes = 0): void {
    if (queuedBytes < this.#inboxBytesMax / 2) this.#links.get(peer)?.socket.resume();
  }

  /** Closes the link to a peer that misbehaved, and refuses new ones for a while. */
  ban(peer: Author, durationMs: number, reason: string): void {
    this.#bannedUntil.set(peer, performance.now() + durationMs);
    const link = this.#links.get(peer);
    if (link !== undefined) this.#drop(link, reason);
  }

  async close(): Promise<void> {
    this.#stop.abort();
    clearInterval(this.#livenessTimer);
    for (const timer of this.#timers.values()) clearTimeout(timer);
    for (const socket of this.#connecting) socket.destroy();
    this.#handshakes.close();
    for (const link of this.#links.values()) link.socket.destroy();
    // This frees the port at once. Its callback would wait for every connection, and so for peers.
    this.#server.close();
    await setImmediate();
  }

  #isBanned(peer: Author): boolean {
    return (this.#bannedUntil.get(peer) ?? 0) > performance.now();
  }

  #dial(peer: LinkPeer, backoff: Backoff): void {
    const colon = peer.address.lastIndexOf(":");
    const port = Number(peer.address.slice(colon + 1));
    dial(peer.address.slice(0, colon).replace(/^\[|\]$/g, ""), {
      connect: (host) => createConnection({ host, port }),
      timeoutMs: handshakeMs,
      signal: this.#stop.signal,
    }).then(
      (socket) => this.#authenticate(socket, peer, backoff),
      () => this.#dialLater(peer, backoff),
    );
  }

  #dialLater(peer: LinkPeer, backoff: Backoff): void {
    if (this.#stop.signal.aborted) return;
    const bannedMs = (this.#bannedUntil.get(peer.author) ?? 0) - performance.now();
    // Jitter keeps hosts from dialling all at the same time.
    const waitMs = Math.max(0, bannedMs) + backoff.next() * (0.5 + Math.random());
    const timer = setTimeout(() => this.#dial(peer, backoff), waitMs);
    this.#timers.set(peer.author, timer);
  }

  /** Runs the TLS handshake on a dialled connection, and dials again once that connection closes. */
  #authenticate(connection: Socket, peer: LinkPeer, backoff: Backoff): void {
    if (this.#stop.signal.aborted) return void connection.destroy();
    const socket = connect({
      socket: connection,
      ...this.#certificate,
      minVersion: "TLSv1.3",
      rejectUnauthorized: false,
      ALPNProtocols: protocols,
    });
    this.#connecting.add(socket);
    socket.setTimeout(handshakeMs, () =>
      socket.destroy(new CodedError("TOO_SLOW", "the TLS handshake timed out")),
    );
    let isUp = false;
    socket.once("secureConnect", () => {
      socket.setTimeout(0);
      const { key, release } = peerIdentity(socket);
      if (key !== peer.nodeKey) {
        this.#events.refused(`${peer.address} does not have the key of writer ${peer.author}`);
        return void socket.destroy();
      }
      isUp = this.#establish(socket, { peer: peer.author, release });
    });
    socket.on("error", () => undefined);
    socket.once("close", () => {
      this.#connecting.delete(socket);
      if (isUp) backoff.reset();
      this.#dialLater(peer, backoff);
    });
  }

  #onIncoming(socket: TLSSocket): void {
    socket.on("error", () => undefined);
    const { key, release } = peerIdentity(socket);
    const peer = this.#peers.find((candidate) => candidate.nodeKey === key);
    if (peer === undefined || peer.author > this.#self) {
      this.#events.refused(`unexpected connection from ${socket.remoteAddress ?? "?"}`);
      return void socket.destroy();
    }
    this.#handshakes.onAuthenticated(socket, peer.author);
    this.#establish(socket, { peer: peer.author, release });
  }

  /** Makes an authenticated connection the link to a peer. Returns false if it is refused. */
  #establish(
    socket: TLSSocket,
    { peer, release }: { readonly peer: Author; readonly release: string | undefined },
  ): boolean {
    if (this.#isBanned(peer)) {
      socket.destroy();
      return false;
    }
    if (!this.#newLinkLimiter.take(peer, performance.now())) {
      this.#events.refused(`too many new links from writer ${peer}`);
      socket.destroy();
      return false;
    }
    const previous = this.#links.get(peer);
    if (previous !== undefined) this.#drop(previous, "replaced by a newer link");
    const liveness = socket.alpnProtocol === heartbeatProtocol ? new Heartbeats() : new Probes();
    const link: Link = { socket, peer, session: ++this.#sessions, liveness, queuedParts: 0 };
    this.#links.set(peer, link);
    socket.setNoDelay(true);
    socket.setKeepAlive(true, 10_000);
    const reader = new FrameReader(this.#bytesMax);
    socket.on("data", (chunk: Buffer) => {
      liveness.onBytes();
      const result = reader.push(chunk);
      if ("fault" in result) return this.#drop(link, result.fault);
      let queued = 0;
      for (const frame of result.frames)
        if (liveness.onFrame(frame)) queued = this.#events.frame(peer, frame);
      if (queued > this.#inboxBytesMax) socket.pause();
    });
    socket.once("close", () => this.#drop(link, "closed"));
    this.#events.located?.(peer, socket.remoteAddress ?? "");
    this.#events.up(peer, link.session, release);
    return true;
  }

  #drop(link: Link, reason: string): void {
    link.socket.destroy();
    if (this.#links.get(link.peer) !== link) return;
    this.#links.delete(link.peer);
    this.#events.down(link.peer, reason);
  }
}

/** Reads the certificate of the other end: its raw Ed25519 key, and the release that it names. */
function peerIdentity(socket: TLSSocket): {
  readonly key: PublicKey | undefined;
  readonly release: string | undefined;
} {
  try {
    // Node's `getPeerX509Certificate` leaks the rest of the chain, whose size an outsider chooses.
    const certificate = new X509Certificate(socket.getPeerCertificate().raw);
    const release = /^O=release ([\w.+-]{1,32})$/m.exec(certificate.subject)?.[1];
    return { key: rawPublicKey(certificate.publicKey), release };
  } catch {
    // It has sent no certificate, or an unreadable one.
    return { key: undefined, release: undefined };
  }
}

/** Returns the raw Ed25519 key of a peer's certificate; `undefined` for other kinds of keys. */
function rawPublicKey(key: KeyObject): PublicKey | undefined {
  if (key.asymmetricKeyType !== "ed25519") return undefined;
  const { x = "" } = key.export({ format: "jwk" });
  return Buffer.from(x, "base64url").toString("hex") as PublicKey;
}
