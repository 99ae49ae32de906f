import type { IncomingHttpHeaders } from "node:http";
import { CodedError } from "../../core/base/index.ts";
import { BucketError, type BucketVersions } from "../ports/index.ts";
import { elementsOf, S3Error, textOf } from "./s3-responses.ts";
import type { S3Client } from "./s3-uploads.ts";

/** Time after which the host requests the versioning state again, milliseconds. */
const stateValidMs = 60_000;
/** Most listings for one object. Each has up to 1000 versions. */
const listingsMax = 20;
const pagesMax = 100_000;
/** These are about the credentials or the bucket, and say nothing about the request. */
const unrelatedCodes = /Token|AccessKey|Signature|Skewed|Expired|NoSuchBucket/;

/** The versions that a bucket keeps of deleted and overwritten objects. */
export class S3Versions implements BucketVersions {
  readonly #client: S3Client;
  readonly #address: string;
  readonly #prefix: string;
  #areKept = false;
  #requestedMs = Number.NEGATIVE_INFINITY;

  constructor(client: S3Client, { address, prefix }: Record<"address" | "prefix", string>) {
    this.#client = client;
    this.#address = address;
    this.#prefix = prefix;
  }

  /** Headers reveal versioning also to credentials that may not request its state. */
  observe(headers: IncomingHttpHeaders): void {
    const { "x-amz-delete-marker": marker, "x-amz-version-id": version = "null" } = headers;
    if (marker === "true" || version !== "null") this.#areKept = true;
  }

  /** Versioning can be suspended, but the versions stay. */
  async areKept(): Promise<boolean> {
    if (this.#areKept || performance.now() < this.#requestedMs + stateValidMs) return this.#areKept;
    const state = await this.#requestIfAllowed({ versioning: "" });
    const listing =
      state ??
      (await this.#requestIfAllowed({ "max-keys": "1", prefix: this.#prefix, versions: "" }));
    this.#requestedMs = performance.now();
    // Without the state, a listing of versions shows the truth, if that is allowed.
    this.#areKept ||=
      state === undefined
        ? isListing(listing ?? "")
        : /^(Enabled|Suspended)$/.test(textOf(state, "Status") ?? "");
    return this.#areKept;
  }

  /** Returns `undefined` if the service or the credentials do not allow the request. */
  #requestIfAllowed(query: Readonly<Record<string, string>>): Promise<string | undefined> {
    const { requests, retry } = this.#client;
    return retry(() =>
      requests.text({ method: "GET", query }).catch((error: unknown) => {
        const isRefused =
          error instanceof S3Error && [400, 403, 404, 405, 501].includes(error.status);
        if (isRefused && !unrelatedCodes.test(error.serviceCode)) return undefined;
        throw error;
      }),
    );
  }

  async removeOld(name: string): Promise<void> {
    const { requests, retry } = this.#client;
    const key = `${this.#prefix}${name}`;
    for (let listings = 0; listings < listingsMax; listings++) {
      const { ids, isComplete } = await retry(() => this.#listOld(key));
      for (const versionId of ids)
        await retry(() =>
          requests.text({ method: "DELETE", key, query: { versionId } }).catch((error: unknown) => {
            if (!(error instanceof S3Error && error.status === 404)) throw error;
          }),
        );
      if (ids.length === 0 && isComplete) return;
    }
    throw new BucketError(this.#address, `it still lists deleted versions of ${name}`);
  }

  async *listOld(start: string): ReturnType<BucketVersions["listOld"]> {
    let markers = {};
    for (let pages = 0; pages < pagesMax; pages++) {
      const query = { ...markers, prefix: `${this.#prefix}${start}` };
      const text = await this.#client.retry(() => this.#list(query));
      for (const entry of [...elementsOf(text, "Version")].filter(isOld)) {
        const name = textOf(entry, "Key")?.slice(this.#prefix.length) ?? "";
        yield { name, bytes: Number(textOf(entry, "Size")) };
      }
      if (textOf(text, "IsTruncated") !== "true") return;
      markers = {
        "key-marker": textOf(text, "NextKeyMarker"),
        "version-id-marker": textOf(text, "NextVersionIdMarker"),
      };
    }
    throw new BucketError(this.#address, "its listing of versions does not end");
  }

  async #list(query: Readonly<Record<string, string>>): Promise<string> {
    const text = await this.#client.requests.text({
      method: "GET",
      query: { ...query, versions: "" },
    });
    if (isListing(text)) return text;
    throw new CodedError("BUCKET_FAILED", "the response is not a valid listing of versions");
  }

  /** Delete markers come only once no old version is left, since one would become the current version. */
  async #listOld(key: string): Promise<{ readonly ids: string[]; readonly isComplete: boolean }> {
    const text = await this.#list({ prefix: key });
    const entries = (kind: string): string[] =>
      [...elementsOf(text, kind)].filter((entry) => textOf(entry, "Key") === key);
    const versions = entries("Version").filter(isOld);
    const markers = entries("DeleteMarker");
    const isComplete =
      textOf(text, "IsTruncated") !== "true" || textOf(text, "NextKeyMarker") !== key;
    const oldMarkers = markers.filter((entry) => isComplete || isOld(entry));
    const ids = (versions.length > 0 ? versions : oldMarkers).map(
      (entry) => textOf(entry, "VersionId") || "null",
    );
    return { ids, isComplete };
  }
}

const isListing = (text: string): boolean => /<\/List(Object)?VersionsResult>/.test(text);
const isOld = (entry: string): boolean => textOf(entry, "IsLatest") !== "true";
