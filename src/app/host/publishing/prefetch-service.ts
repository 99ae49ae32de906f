import { fail, ok, type PublicKey, type Result } from "../../../core/base/index.ts";
import type { Network } from "../../../core/committee/index.ts";
import type { Verifier } from "../../../core/crypto/index.ts";
import { readFetchRequest } from "../../../core/mirror/index.ts";
import { Quota } from "../../shared/async/index.ts";
import type { ContentFetcher, TakedownFilter } from "../content/index.ts";
import { publisherRefusal, type RefusingWriter } from "./publisher-refusal.ts";
import { catchUploadErrors } from "./receive-changes.ts";

/** Files that are fetched concurrently: per publisher, and in all. */
const fetchesMax = { own: 2, all: 8 };
/** Validity of a request, milliseconds. Any host that receives a request can replay it for that long. */
const validMs = 300_000;

interface PrefetchDeps {
  readonly network: Network;
  readonly verifier: Verifier;
  readonly nodeKey: { readonly publicKey: PublicKey };
  readonly writer: RefusingWriter | undefined;
  readonly fetcher: Pick<ContentFetcher, "fetchEarly">;
  readonly takedowns: TakedownFilter;
}

/** Prefetches large files from another writer while their publisher is still uploading further files to it. */
export class PrefetchService {
  readonly #deps: PrefetchDeps;
  readonly #quota = new Quota<PublicKey>(fetchesMax);
  /** Name of this writer, which a publisher passes to the other writers as the source. */
  readonly name: string | undefined;

  constructor(deps: PrefetchDeps) {
    this.#deps = deps;
    this.name = deps.network.writers.find(
      ({ nodeKey }) => nodeKey === deps.nodeKey.publicKey,
    )?.name;
  }

  /** Carries out a signed request. Error codes: those of the request and of an upload; NOT_A_WRITER, BAD_REQUEST, BUSY. */
  async fetch(wire: Uint8Array): Promise<Result<{ readonly complete: boolean }>> {
    const { network, verifier, writer, fetcher } = this.#deps;
    if (writer === undefined) return fail("NOT_A_WRITER", "this host is a reader");
    const request = readFetchRequest(wire, verifier);
    if (!request.ok) return request;
    const { group, publisher, atMs, digest, size, from } = request.value;
    if (group !== network.group) return fail("NOT_PERMITTED", "the request is for another network");
    const refusal = publisherRefusal(writer, request.value);
    if (refusal !== undefined) return refusal;
    if (Math.abs(Date.now() - atMs) > validMs)
      return fail("BAD_REQUEST", "the request is over five minutes old, or a clock is wrong");
    const source = network.writers.find(({ name }) => name === from && name !== this.name);
    if (source === undefined || writer.state.convicted.has(source.index))
      return fail("BAD_REQUEST", "the source must be another writer that is not convicted");
    // The request names no path. The file is fetched later, with its change list.
    if (this.#deps.takedowns.isWithheldAnywhere(digest)) return ok({ complete: false });
    if (!this.#quota.reserve(publisher, 1))
      return fail("BUSY", "this writer is fetching too many files; retry later");
    try {
      const by = `${publisher.slice(0, 32)}from${source.nodeKey.slice(0, 16)}`;
      return await catchUploadErrors(async () =>
        ok({ complete: await fetcher.fetchEarly(source.http, { digest, size, by }) }),
      );
    } finally {
      this.#quota.release(publisher, 1);
    }
  }
}
