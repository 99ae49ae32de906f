import dns, { type LookupAddress } from "node:dns";
import type { LookupFunction } from "node:net";
import { BoundedMap, CodedError } from "../../core/base/index.ts";

/** Returns all addresses of a host name. */
export type Resolve = (host: string) => Promise<readonly LookupAddress[]>;

/** Time after which the last known addresses replace a lookup that is still running, milliseconds (RFC 8767). */
const staleAfterMs = 1000;
/** Limit on the names with a running lookup, of each kind, and on those with known addresses. */
const namesMax = 1024;

/**
 * Keeps names whose lookups hang from blocking the others. Node runs two lookups of the system's resolver at a time,
 * queues the rest, and cannot cancel any.
 */
export class NameResolver {
  /** Bound: `namesMax`; a name is removed when its lookup ends. */
  readonly #trusted = new Map<string, ReturnType<Resolve>>();
  /** Bound: the same. */
  readonly #untrusted = new Map<string, ReturnType<Resolve>>();
  readonly #known = new BoundedMap<string, readonly LookupAddress[]>(namesMax, "least-recent");
  /** Resolves when the last queued system lookup of an untrusted name has ended; unset without any. */
  #lastInQueue: Promise<void> | undefined;
  #direct: dns.promises.Resolver | undefined;

  /** Resolves a name that an operator or the committee chose. While that hangs or fails, the last addresses count. */
  readonly trusted: Resolve = (host) => this.#trusted.get(host) ?? this.#lookUpTrusted(host);

  #lookUpTrusted(host: string): ReturnType<Resolve> {
    const known = this.#known.get(host);
    if (this.#trusted.size >= namesMax) return known ? Promise.resolve(known) : tooMany(host);
    const result: ReturnType<Resolve> = new Promise((resolve, reject) => {
      const timer = known && setTimeout(resolve, staleAfterMs, known);
      systemLookup(host)
        .finally(() => {
          clearTimeout(timer);
          this.#trusted.delete(host);
        })
        .then(
          (addresses) => {
            this.#known.set(host, addresses);
            resolve(addresses);
          },
          (error: NodeJS.ErrnoException) => {
            if (known !== undefined && error.code !== "ENOTFOUND") return resolve(known);
            this.#known.delete(host);
            reject(error);
          },
        );
    });
    this.#trusted.set(host, result);
    return result;
  }

  /**
   * Resolves a name that anybody may have chosen. One at a time uses the system's resolver. The others query the name
   * servers directly, which takes no thread, but ignores the hosts file.
   */
  readonly untrusted: Resolve = (host) => {
    const running = this.#untrusted.get(host);
    if (running !== undefined) return running;
    if (this.#untrusted.size >= namesMax) return tooMany(host);
    const result = this.#lookUpUntrusted(host).finally(() => this.#untrusted.delete(host));
    this.#untrusted.set(host, result);
    return result;
  };

  /**
   * Returns what the system knows of an untrusted name, in all address families. It waits for the other system lookups
   * of such names, so callers must bound their number.
   */
  readonly untrustedInFull: Resolve = (host) => this.#enqueue(() => systemLookup(host, 0));

  #lookUpUntrusted(host: string): ReturnType<Resolve> {
    if (this.#lastInQueue !== undefined) return this.#query(host);
    return this.#enqueue(() => systemLookup(host));
  }

  #enqueue(lookUp: () => ReturnType<Resolve>): ReturnType<Resolve> {
    const result = this.#lastInQueue?.then(lookUp) ?? lookUp();
    const leave = (): void => {
      if (this.#lastInQueue === ended) this.#lastInQueue = undefined;
    };
    const ended: Promise<void> = result.then(leave, leave);
    this.#lastInQueue = ended;
    return result;
  }

  async #query(host: string): ReturnType<Resolve> {
    this.#direct ??= new dns.promises.Resolver({ timeout: 2000, tries: 2 });
    const queries = [this.#direct.resolve4(host), this.#direct.resolve6(host)] as const;
    const [v4, v6] = await Promise.allSettled(queries);
    if (v4.status === "rejected" && v6.status === "rejected") throw asSystemError(v4.reason);
    const addressesIn = (result: typeof v4, family: number): LookupAddress[] =>
      result.status === "fulfilled" ? result.value.map((address) => ({ address, family })) : [];
    return [...addressesIn(v4, 4), ...addressesIn(v6, 6)];
  }
}

/** The resolver of this process, whose thread pool all hosts and clients in it share. */
export const resolver: NameResolver = new NameResolver();

function systemLookup(host: string, hints?: number): ReturnType<Resolve> {
  return fromLookupFunction(dns.lookup, hints)(host);
}

/** Gives the error of a direct query the code that the system's resolver would use. */
function asSystemError(error: NodeJS.ErrnoException): Error {
  const isAbsent = error.code === "ENOTFOUND" || error.code === "ENODATA";
  return Object.assign(error, { code: isAbsent ? "ENOTFOUND" : "EAI_AGAIN" });
}

async function tooMany(host: string): Promise<never> {
  throw new CodedError(
    "NO_SERVER",
    `cannot look up ${host}: ${namesMax} other lookups are running`,
  );
}

/** Adapts a `lookup` option of Node. */
export function fromLookupFunction(
  lookup: LookupFunction,
  hints: number = dns.ADDRCONFIG,
): Resolve {
  return (host) =>
    new Promise((resolve, reject) => {
      lookup(host, { all: true, hints }, (error, result, family = 0) => {
        if (error) reject(error);
        else resolve(typeof result === "string" ? [{ address: result, family }] : result);
      });
    });
}

/** Returns a `lookup` option for Node. */
export function toLookupFunction(resolve: Resolve): LookupFunction {
  return (host, { all }, done) =>
    void resolve(host).then(
      (addresses) =>
        all
          ? done(null, [...addresses])
          : done(null, addresses[0]?.address ?? "", addresses[0]?.family),
      (error: Error) => done(error, []),
    );
}
