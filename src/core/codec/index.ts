export { arrayHead, decode, decodeWithMarks, encode, Pieces, type Value } from "./canonical.ts";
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
