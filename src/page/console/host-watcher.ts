import type { HostView } from "./view.ts";

/** The number of hosts whose event streams are followed. The others are only polled. */
const followedMax = 24;

/** Events of one host that count until a later height is proven. A faulty host could send events all the time. */
const eventsMax = 8;

/** Browsers allow few connections to one origin, and a stream keeps one. */
function onePerOrigin(hosts: readonly HostView[]): readonly HostView[] {
  const valid = hosts.filter(({ url }) => URL.canParse(url)).reverse();
  const byOrigin = valid.map((host) => [new URL(host.url).origin, host] as const);
  return [...new Map(byOrigin).values()].reverse();
}

/** Detects when a host goes down, comes back, or serves a new height. */
export class HostWatcher {
  /** Bound: `followedMax` (24) hosts whose events the page follows. */
  readonly #sources = new Map<string, EventSource>();
  /** Whether there was an event since the last {@link next}. */
  #hasEvent = false;
  /** The newest proven height. */
  #height = 0;
  /** Host → its events since that height was proven. Bound: the hosts that are followed. */
  readonly #eventCounts = new Map<string, number>();
  #wake: () => void = () => undefined;

  /** Follows these hosts and no others. `height` is known already. */
  follow(hosts: readonly HostView[], height: number): void {
    if (height > this.#height) this.#eventCounts.clear();
    this.#height = height;
    const wanted = onePerOrigin(hosts).slice(0, followedMax);
    for (const [url, source] of this.#sources) {
      if (wanted.some((host) => host.url === url)) continue;
      source.close();
      this.#sources.delete(url);
    }
    for (const host of wanted) if (!this.#sources.has(host.url)) this.#open(host, height);
  }

  #open({ url, state }: HostView, height: number): void {
    const source = new EventSource(`${url}/.smalti/v1/events?after=${height}`);
    this.#sources.set(url, source);
    let isUp = state !== "silent";
    const setUp = (isUpNow: boolean): void => {
      if (isUp !== isUpNow) this.#onEvent(url);
      isUp = isUpNow;
    };
    source.addEventListener("open", () => setUp(true));
    source.addEventListener("error", () => {
      // The browser reconnects by itself, but not to a host of an earlier release, which has no event stream.
      if (source.readyState !== source.CLOSED) setUp(false);
    });
    source.addEventListener("height", () => this.#onEvent(url));
  }

  #onEvent(url: string): void {
    const count = (this.#eventCounts.get(url) ?? 0) + 1;
    this.#eventCounts.set(url, count);
    if (count > eventsMax) return;
    this.#hasEvent = true;
    this.#wake();
  }

  /** Resolves at the next event, or after `ms`. */
  async next(ms: number): Promise<void> {
    if (!this.#hasEvent)
      await new Promise<void>((done) => {
        this.#wake = done;
        setTimeout(done, ms);
      });
    this.#hasEvent = false;
  }
}
