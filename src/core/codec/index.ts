/**
 * Canonical CBOR, the encoding of everything that is hashed, signed, stored or sent between hosts. `canonical.ts`
 * encodes a `Value` and decodes it strictly, so that each value has exactly one encoding.
 *
 * Read `shape.ts` first: a `Shape<T>` validates a decoded value and converts it to a `T`, with a bound on every size.
 */

export {
  arrayHead,
  decode,
  decodeKeepingBom,
  encode,
  IncrementalDecoder,
  type Value,
} from "./canonical.ts";
export {
  bytes,
  digest,
  exactBytes,
  fields,
  list,
  messageFields,
  natural,
  optional,
  publicKey,
  read,
  readValue,
  require,
  type Shape,
  text,
} from "./shape.ts";
