import type { Host } from "./view.ts";

/** Hosts whose events are followed; the others are asked again after a while. */
const followedMax = 24;

/** News of one host that count before a later height is proven. One that lies could have some all the time. */
const newsMax = 8;

/** Browsers allow few connections to one origin, and a stream keeps one. */
function oneAnOrigin(hosts: readonly Host[]): readonly Host[] {
  const sound = hosts.filter(({ url }) => URL.canParse(url)).reverse();
  const byOrigin = sound.map((host) => [new URL(host.url).origin, host] as const);
  return [...new Map(byOrigin).values()].reverse();
}

/** Tells when a host died, came back, or serves a new state. */
export class Watch {
  /** Bound: `followedMax` (24) hosts whose events the page follows. */
  readonly #sources = new Map<string, EventSource>();
  /** Whether there was news since the last {@link next}, and what waits for some. */
  #hasNews = false;
  /** The newest proven height, and how often each host had news since. */
  #height = 0;
  /** Bound: the hosts that are followed. */
  readonly #told = new Map<string, number>();
  #wake: () => void = () => undefined;

  /** Follows these hosts and no others. `height` is known already. */
  follow(hosts: readonly Host[], height: number): void {
    if (height > this.#height) this.#told.clear();
    this.#height = height;
    const wanted = oneAnOrigin(hosts).slice(0, followedMax);
    for (const [url, source] of this.#sources) {
      if (wanted.some((host) => host.url === url)) continue;
      source.close();
      this.#sources.delete(url);
    }
    for (const host of wanted) if (!this.#sources.has(host.url)) this.#open(host, height);
  }

  #open({ url, is }: Host, height: number): void {
    const source = new EventSource(`${url}/.smalti/v1/events?after=${height}`);
    this.#sources.set(url, source);
    let isUp = is !== "silent";
    const turn = (now: boolean): void => {
      if (isUp !== now) this.#tell(url);
      isUp = now;
    };
    source.addEventListener("open", () => turn(true));
    source.addEventListener("error", () => {
      // The browser tries again by itself, but not if the host is of an earlier release, which has no events.
      if (source.readyState !== source.CLOSED) turn(false);
    });
    source.addEventListener("height", () => this.#tell(url));
  }

  #tell(url: string): void {
    const times = (this.#told.get(url) ?? 0) + 1;
    this.#told.set(url, times);
    if (times > newsMax) return;
    this.#hasNews = true;
    this.#wake();
  }

  /** Resolves when there is news, or after `ms`. */
  async next(ms: number): Promise<void> {
    if (!this.#hasNews)
      await new Promise<void>((done) => {
        this.#wake = done;
        setTimeout(done, ms);
      });
    this.#hasNews = false;
  }
}
