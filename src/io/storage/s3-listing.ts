import { createHash } from "node:crypto";
import { CodedError } from "../../core/base/index.ts";
import { BucketError } from "../ports/index.ts";
import { elementsOf, textOf } from "./s3-responses.ts";

/** Most pages of one listing. That many full pages hold 100 million objects. */
const pagesMax = 100_000;
/** Most consecutive empty pages. A service may send some while it skips deleted objects. */
const emptyPagesMax = 1000;
/** Most pages that end with the same key as an earlier one. */
const repeatedPagesMax = 8;

/** One response to a request for a listing. */
export interface S3ListPage {
  readonly objects: readonly { readonly key: string; readonly bytes: number }[];
  /** `undefined` on the last page. */
  readonly nextToken: string | undefined;
}

/** Rejects a page that only looks successful: the login page of a proxy would count as an empty listing. */
export function parseListPage(xml: string): S3ListPage {
  const nextToken = textOf(xml, "NextContinuationToken") || undefined;
  const objects = [...elementsOf(xml, "Contents")].map((entry) => ({
    key: textOf(entry, "Key") ?? "",
    bytes: Number(textOf(entry, "Size")),
  }));
  const isValid =
    /<\/ListBucketResult>|<ListBucketResult[^<>]*\/>/.test(xml) &&
    (textOf(xml, "IsTruncated") === "true") === (nextToken !== undefined) &&
    objects.every(({ bytes }) => Number.isSafeInteger(bytes) && bytes >= 0);
  if (!isValid) throw new CodedError("BUCKET_FAILED", "the response is not a valid object listing");
  return { objects, nextToken };
}

/** A listing makes no progress. Another attempt would not end either. */
class EndlessListingError extends BucketError {
  constructor(address: string, problem: string) {
    super(
      address,
      `the listing of objects does not end: ${problem}; check that the service, and any proxy before it, supports continuation-token in ListObjectsV2`,
    );
  }
}

/** Yields the objects of all pages. Throws {@link EndlessListingError}, and the errors of `fetchPage`. */
export async function* listObjects(
  address: string,
  fetchPage: (token: string | undefined) => Promise<S3ListPage>,
): AsyncGenerator<S3ListPage["objects"][number], void> {
  const progress = new ListingProgress();
  for (let token: string | undefined; ;) {
    const { objects, nextToken }: S3ListPage = await fetchPage(token);
    yield* objects;
    if (nextToken === undefined) return;
    const problem = progress.problemWith(objects.at(-1)?.key, nextToken);
    if (problem !== undefined) throw new EndlessListingError(address, problem);
    token = nextToken;
  }
}

/** Watches the progress of a listing. It does not rely on sorted keys, which not every service returns. */
class ListingProgress {
  /**
   * Stores hashes, because the service chooses the length of tokens and keys. Bound: one hash per page, `pagesMax` (100
   * 000) per listing.
   */
  readonly #tokens = new Set<string>();
  /** Bound: one hash per page, `pagesMax` (100 000) per listing. */
  readonly #lastKeys = new Set<string>();
  #emptyPages = 0;
  #repeatedPages = 0;

  /** Checks a page that announces another one. Returns why the listing must end, if it must. */
  problemWith(lastKey: string | undefined, nextToken: string): string | undefined {
    if (!addNew(this.#tokens, nextToken)) return "it repeats a continuation token";
    if (this.#tokens.size >= pagesMax) return `it has more than ${pagesMax} pages`;
    this.#emptyPages = lastKey === undefined ? this.#emptyPages + 1 : 0;
    if (this.#emptyPages > emptyPagesMax) return `${emptyPagesMax} pages in a row are empty`;
    if (lastKey !== undefined && !addNew(this.#lastKeys, lastKey)) this.#repeatedPages++;
    return this.#repeatedPages > repeatedPagesMax ? "it repeats the same objects" : undefined;
  }
}

/** Adds the hash of a text to a set. Returns false if it was there already. */
function addNew(hashes: Set<string>, text: string): boolean {
  const { size } = hashes;
  return hashes.add(createHash("sha256").update(text).digest("base64")).size > size;
}
