import type { LookupAddress } from "node:dns";
import { isIP, type LookupFunction, type Socket } from "node:net";
import { BoundedMap, CodedError } from "../../core/base/index.ts";
import { fromLookupFunction, resolver } from "./resolver.ts";

/** Time after which the next address is tried as well, milliseconds (RFC 8305 §5). */
const attemptDelayMs = 250;
/** The number of addresses of one name that are tried. */
const addressesMax = 32;

/**
 * Time for which the address that connected is tried first, milliseconds. A dead address then delays only one
 * connection. It expires, because that address may accept connections and still be useless.
 */
const preferenceMs = 60_000;
const preferences = new BoundedMap<string, { readonly address: string; readonly untilMs: number }>(
  256,
  "oldest",
);

function preferredAddress(host: string): string | undefined {
  const { address, untilMs = 0 } = preferences.get(host) ?? {};
  return performance.now() < untilMs ? address : undefined;
}

/** How to reach a host. */
export interface DialOptions {
  /** Starts a connection to one IP address. It may throw only if it does so for every address. */
  readonly connect: (address: string) => Socket;
  /** Milliseconds for the lookup and all attempts together. 0 waits forever. */
  readonly timeoutMs: number;
  readonly signal?: AbortSignal | undefined;
  /** Default: `resolver.trusted`. */
  readonly lookup?: LookupFunction | undefined;
}

/**
 * Returns the first connection that any address of `host` accepts, and closes the other attempts. The caller must
 * listen for its errors. Throws SILENT after the timeout, or an error that names the failure at each address.
 *
 * Node's `autoSelectFamily` is no alternative: it abandons an attempt when it starts the next one, so it misses every
 * address but the last whose round trip is longer than the attempt delay.
 */
export function dial(host: string, options: DialOptions): Promise<Socket> {
  const { connect, timeoutMs, signal } = options;
  return new Promise((resolve, reject) => {
    signal?.throwIfAborted();
    const attempts = new Set<Socket>();
    const errors: Error[] = [];
    let untried: string[] = [];
    let isSettled = false;
    let attemptTimer: NodeJS.Timeout | undefined;
    const settle = (): void => {
      isSettled = true;
      clearTimeout(attemptTimer);
      clearTimeout(timeout);
      signal?.removeEventListener("abort", onAbort);
      for (const attempt of attempts) attempt.destroy();
    };
    const fail = (error: unknown): void => {
      settle();
      reject(error);
    };
    const onAbort = (): void => fail(signal?.reason);
    const onTimeout = (): void =>
      fail(new CodedError("SILENT", `no connection to ${host} within ${timeoutMs} ms`));
    const timeout = timeoutMs > 0 ? setTimeout(onTimeout, timeoutMs) : undefined;
    signal?.addEventListener("abort", onAbort, { once: true });

    const attempt = (address: string): void => {
      const socket = connect(address);
      attempts.add(socket);
      attemptTimer = setTimeout(tryNext, attemptDelayMs);
      const onError = (error: Error): void => {
        attempts.delete(socket);
        errors.push(error);
        tryNext();
      };
      socket.on("error", onError).once("connect", () => {
        attempts.delete(socket.off("error", onError));
        if (address !== preferredAddress(host))
          preferences.set(host, { address, untilMs: performance.now() + preferenceMs });
        settle();
        resolve(socket);
      });
    };
    const tryNext = (): void => {
      if (isSettled) return;
      clearTimeout(attemptTimer);
      const address = untried.shift();
      if (address !== undefined) attempt(address);
      else if (attempts.size === 0) fail(combine(host, errors));
    };
    addressesOf(host, options.lookup)
      .then((addresses) => {
        untried = inAttemptOrder(addresses, preferredAddress(host));
        tryNext();
      })
      .catch(fail);
  });
}

/**
 * Returns an address of `host` to connect to, for callers that cannot take over an open connection. If there are
 * several, it finds one with {@link dial}. That costs a round trip.
 */
export async function chooseAddress(host: string, options: DialOptions): Promise<string> {
  const addresses = await addressesOf(host, options.lookup);
  const [first, ...others] = addresses;
  if (first !== undefined && others.length === 0) return first.address;
  const probe = await dial(host, {
    ...options,
    lookup: (_, __, done) => done(null, [...addresses]),
  });
  const { remoteAddress } = probe;
  probe.destroy();
  if (remoteAddress === undefined)
    throw new CodedError("NO_SERVER", `${host} closed the connection`);
  return remoteAddress;
}

function addressesOf(
  host: string,
  lookup: LookupFunction | undefined,
): Promise<readonly LookupAddress[]> {
  const literal = isIP(host);
  if (literal !== 0) return Promise.resolve([{ address: host, family: literal }]);
  return (lookup === undefined ? resolver.trusted : fromLookupFunction(lookup))(host);
}

/** Puts `preferred` first. The others alternate between IPv4 and IPv6, in the resolver's order (RFC 8305 §4). */
function inAttemptOrder(
  addresses: readonly LookupAddress[],
  preferred: string | undefined,
): string[] {
  const countByFamily = new Map<number, number>();
  const ranked = addresses.map(({ address, family }) => {
    const rank = countByFamily.get(family) ?? 0;
    countByFamily.set(family, rank + 1);
    return { address, rank: address === preferred ? -1 : rank };
  });
  const sorted = ranked.sort((a, b) => a.rank - b.rank).map(({ address }) => address);
  return [...new Set(sorted)].slice(0, addressesMax);
}

/** Returns one error with the messages of all attempts. */
function combine(host: string, errors: readonly Error[]): Error {
  const [first] = errors;
  if (first === undefined) return new CodedError("NO_SERVER", `${host} has no address`);
  if (errors.length === 1) return first;
  const reasons = errors.map(({ message }) => message).join("; ");
  return new CodedError("NO_SERVER", `cannot connect to ${host}: ${reasons}`);
}
