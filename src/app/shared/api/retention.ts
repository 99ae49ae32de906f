// What a host retains, and the content that it needs again.

import { type Digest, isDigest } from "../../../core/base/index.ts";
import { isNatural, type JsonObject, objectsIn } from "../http/index.ts";
import { type Endpoint, query } from "./endpoint.ts";
import { jsonBytesMax, mapObject, parseObject } from "./parse.ts";

/** The most suspects in one response. */
export const suspectsPerPage = 1000;

/** Returns `{ isKept }`: whether the host retains the content of a height. */
export const heightKeptEndpoint: Endpoint<{ readonly height: number }, boolean> = {
  method: "GET",
  route: "/.smalti/v1/kept/:height",
  url: ({ height }) => `/.smalti/v1/kept/${height}`,
  replyBytesMax: jsonBytesMax,
  parse: (body) => mapObject(body, ({ isKept }) => isKept === true),
};

/** Returns `{ suspects }`: the blobs that the host needs and cannot read, in the order of their digests. */
export const suspectsEndpoint: Endpoint<
  { readonly after?: Digest | undefined },
  readonly { readonly digest: Digest; readonly size: number }[]
> = {
  method: "GET",
  route: "/.smalti/v1/suspects",
  url: ({ after }) => `/.smalti/v1/suspects${query({ after })}`,
  replyBytesMax: jsonBytesMax,
  parse: (body) =>
    mapObject(body, ({ suspects }) =>
      objectsIn(suspects, suspectsPerPage).flatMap(({ digest, size }) =>
        isDigest(digest) && isNatural(size) ? [{ digest, size }] : [],
      ),
    ),
};

/** Takes the whole content of a suspect. */
export const supplySuspectEndpoint: Endpoint<{ readonly digest: Digest }, JsonObject> = {
  method: "PUT",
  route: "/.smalti/v1/suspects/:digest",
  url: ({ digest }) => `/.smalti/v1/suspects/${digest}`,
  requestType: "application/vnd.smalti.stream",
  replyBytesMax: jsonBytesMax,
  parse: parseObject,
};
