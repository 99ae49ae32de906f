import { fail, ok, type PublicKey, type Result } from "../../../core/base/index.ts";
import type { Network } from "../../../core/committee/index.ts";
import type { Verifier } from "../../../core/crypto/index.ts";
import { readFetchRequest } from "../../../core/mirror/index.ts";
import { SharedRoom } from "../../shared/async/index.ts";
import type { ContentFetcher } from "../content/index.ts";
import { publisherRefusal, type RefusingWriter } from "./publisher-refusal.ts";

/** Files that are being fetched: of one publisher, and of all. */
const fetchedMax = { own: 2, all: 8 };
/** For how long a request is valid, milliseconds. Whoever gets one can repeat it. */
const validMs = 300_000;

interface FetchParts {
  readonly network: Network;
  readonly verifier: Verifier;
  readonly nodeKey: { readonly publicKey: PublicKey };
  readonly writer: RefusingWriter | undefined;
  readonly fetcher: Pick<ContentFetcher, "early">;
}

/** Fetches large files from another writer while their publisher still uploads further ones to it. */
export class FetchDesk {
  readonly #parts: FetchParts;
  readonly #fetched = new SharedRoom<PublicKey>(fetchedMax);
  /** Name of this writer, by which a publisher tells others where to fetch. */
  readonly name: string | undefined;

  constructor(parts: FetchParts) {
    this.#parts = parts;
    this.name = parts.network.writers.find(
      ({ nodeKey }) => nodeKey === parts.nodeKey.publicKey,
    )?.name;
  }

  /** Carries out a signed request. Faults: those of the request and of an upload; NOT_A_WRITER, BAD_REQUEST, BUSY. */
  async fetch(wire: Uint8Array): Promise<Result<{ readonly complete: boolean }>> {
    const { network, verifier, writer, fetcher } = this.#parts;
    if (writer === undefined) return fail("NOT_A_WRITER", "this host is a reader");
    const read = readFetchRequest(wire, verifier);
    if (!read.ok) return read;
    const { group, publisher, atMs, digest, size, from } = read.value;
    if (group !== network.group) return fail("NOT_PERMITTED", "the request is for another network");
    const refused = publisherRefusal(writer, read.value);
    if (refused !== undefined) return refused;
    if (Math.abs(Date.now() - atMs) > validMs)
      return fail("BAD_REQUEST", "the request is over five minutes old, or a clock is wrong");
    const source = network.writers.find(({ name }) => name === from && name !== this.name);
    if (source === undefined || writer.state.convicted.has(source.index))
      return fail("BAD_REQUEST", "the source must be another writer that is not convicted");
    if (!this.#fetched.take(publisher, 1))
      return fail("BUSY", "too many files are being fetched here; try again later");
    try {
      const by = `${publisher.slice(0, 32)}from${source.nodeKey.slice(0, 16)}`;
      return ok({ complete: await fetcher.early(source.http, { digest, size, by }) });
    } finally {
      this.#fetched.give(publisher, 1);
    }
  }
}
