import type { HostPorts } from "../../src/app/host/node/index.ts";
import type { Author, LinkId, PublicKey } from "../../src/core/base/index.ts";
import { type Life, life, plan, trueMs } from "./events.ts";
import { Way } from "./sockets.ts";
import { someMs } from "./time.ts";

type OpenLinks = HostPorts["openLinks"];
type Options = Parameters<OpenLinks>[0];
type Links = Awaited<ReturnType<OpenLinks>>;

/** Time until a link is up again, milliseconds. */
const dialMs = { least: 50, chance: 500 };

interface Link {
  readonly session: number;
  readonly to: MemoryLinks;
  /** The number that the other end gave this link. */
  theirs: number;
  readonly way: Way;
}

/** Address → the writer that listens there. */
const writers = new Map<string, MemoryLinks>();

/** Links between writers as messages in memory. Both ends are authenticated by construction. */
class MemoryLinks implements Pick<Links, keyof Links> {
  readonly #options: Options;
  readonly #life: Life = life();
  readonly #links = new Map<Author, Link>();
  readonly #bannedUntilMs = new Map<Author, number>();
  readonly #release: () => void;
  #sessions = 0;
  #isClosed = false;
  sentBytes = 0;

  constructor(options: Options) {
    this.#options = options;
    this.#release = this.#life.atEnd(() => this.#shut());
    writers.set(this.#place, this);
    for (const { author } of options.peers) if (author > options.self) this.#dial(author);
  }

  get port(): number {
    return this.#options.listen.port;
  }

  get #place(): string {
    return String(this.port);
  }

  get #key(): PublicKey {
    return this.#options.identity.publicKey;
  }

  open(): Promise<void> {
    return Promise.resolve();
  }

  #dial(author: Author): void {
    const peer = this.#options.peers.find((one) => one.author === author);
    const dial = (): void => {
      if (this.#isClosed || peer === undefined || this.#links.has(author)) return;
      const there = writers.get(peer.address.split(":").at(-1) ?? "");
      if (there === undefined || there.#key !== peer.nodeKey) return this.#dial(author);
      const known = there.#authorOf(this.#key);
      const isWelcome = known !== undefined && !there.#isBanned(known) && !this.#isBanned(author);
      if (!isWelcome) return this.#dial(author);
      // Nothing arrives at a process that is killed meanwhile.
      const arrived = there.#life.atEnd(() => this.#dial(author));
      new Way(this.#life, there.#life).send(() => {
        arrived();
        if (this.#isClosed) return;
        if (there.#isClosed) return this.#dial(author);
        const [mine, theirs] = [this.#adopt(author, there), there.#adopt(known, this)];
        mine.theirs = theirs.session;
        theirs.theirs = mine.session;
        there.#options.events.up(known, theirs.session, this.#options.release);
        plan(
          0,
          () => this.#options.events.up(author, mine.session, there.#options.release),
          this.#life,
        );
      });
    };
    plan(dialMs.least + someMs(dialMs.chance), dial, this.#life);
  }

  #authorOf(key: PublicKey): Author | undefined {
    return this.#options.peers.find((one) => one.nodeKey === key)?.author;
  }

  #isBanned(peer: Author): boolean {
    return (this.#bannedUntilMs.get(peer) ?? 0) > trueMs();
  }

  #adopt(peer: Author, to: MemoryLinks): Link {
    this.#drop(peer, "replaced by a newer link");
    const link = { session: ++this.#sessions, to, theirs: 0, way: new Way(this.#life, to.#life) };
    this.#links.set(peer, link);
    return link;
  }

  send({ peer, session }: LinkId, frame: Uint8Array): void {
    const link = this.#links.get(peer);
    if (link?.session !== session) return;
    this.sentBytes += frame.length;
    const copy = Buffer.from(frame);
    const { to, theirs } = link;
    link.way.send(() => to.#receive(this.#key, theirs, copy));
  }

  whenSent(): Promise<void> {
    return Promise.resolve();
  }

  broadcast(to: readonly LinkId[], frame: Uint8Array): void {
    for (const link of to) this.send(link, frame);
  }

  #receive(from: PublicKey, session: number, frame: Buffer): void {
    const peer = this.#authorOf(from);
    if (peer === undefined || this.#links.get(peer)?.session !== session || this.#isClosed) return;
    this.#options.events.frame(peer, frame);
  }

  drained(): void {
    // Frames are processed at once.
  }

  ban(peer: Author, forMs: number, reason: string): void {
    this.#bannedUntilMs.set(peer, trueMs() + forMs);
    this.#drop(peer, reason);
  }

  /** Ends a link at both ends. */
  #drop(peer: Author, reason: string): void {
    const link = this.#links.get(peer);
    if (link === undefined) return;
    this.#links.delete(peer);
    if (!this.#isClosed) {
      const tell = (): void => this.#options.events.down(peer, reason);
      // The link that replaces it is reported after this.
      if (life() === this.#life) tell();
      else plan(0, tell, this.#life);
      if (peer > this.#options.self) this.#dial(peer);
    }
    const { to, theirs } = link;
    const own = to.#authorOf(this.#key);
    if (own === undefined || to.#links.get(own)?.session !== theirs) return;
    link.way.send(() => {
      if (to.#links.get(own)?.session === theirs) to.#drop(own, "closed");
    });
  }

  #shut(): void {
    this.#isClosed = true;
    if (writers.get(this.#place) === this) writers.delete(this.#place);
    for (const peer of [...this.#links.keys()]) this.#drop(peer, "closed");
  }

  async close(): Promise<void> {
    this.#release();
    this.#shut();
  }
}

export const openMemoryLinks: OpenLinks = async (options) =>
  new MemoryLinks(options) as unknown as Links;
