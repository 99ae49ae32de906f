import {
  assert,
  concatBytes,
  equalBytes,
  fail,
  fromHex,
  isPublicKey,
  ok,
  type PublicKey,
  type Result,
  toHex,
  utf8,
} from "../base/index.ts";
import { type Signer, sha512Half, type Verifier } from "../crypto/index.ts";

/**
 * Roughtime (RFC 10049): a server signs its time together with the client's nonce. A message is a map from tags to values
 * whose lengths are multiples of four bytes. All numbers are little-endian.
 */
type Fields = Readonly<Record<string, Uint8Array>>;

const version = 1;
const magic = utf8("ROUGHTIM");
const headerBytes = magic.length + 4;
/**
 * Length of a request without its header. No response is longer, which prevents amplification attacks with forged
 * senders.
 */
const requestBytes = 1024;
const tagsMax = 32;
const nonceBytes = 32;

/** The spelling of the signatures' context strings. Releases before 0.3.0 know only that of the RFC's drafts. */
export type ContextSpelling = "rfc" | "draft";

const contexts = {
  rfc: {
    response: utf8("Roughtime v1 response signature\0"),
    delegation: utf8("Roughtime v1 delegation signature\0"),
  },
  draft: {
    response: utf8("RoughTime v1 response signature\0"),
    delegation: utf8("RoughTime v1 delegation signature\0"),
  },
} as const;
const spellings: readonly ContextSpelling[] = ["rfc", "draft"];

/** The server's estimate of its own error, seconds. It is the minimum for a server that knows no leap seconds. */
const radiusS = 3;

function uint32s(...values: readonly number[]): Uint8Array {
  const bytes = new Uint8Array(4 * values.length);
  const view = new DataView(bytes.buffer);
  for (const [i, value] of values.entries()) view.setUint32(4 * i, value, true);
  return bytes;
}

/** Seconds since 1970. */
function timestamp(seconds: number): Uint8Array {
  return uint32s(seconds % 2 ** 32, Math.floor(seconds / 2 ** 32));
}

function uint32At(bytes: Uint8Array | undefined, at = 0): number {
  if (bytes === undefined || bytes.length < at + 4) return 0;
  return new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength).getUint32(at, true);
}

const readTimestamp = (bytes: Uint8Array | undefined): number =>
  uint32At(bytes) + 2 ** 32 * uint32At(bytes, 4);

/** A tag as the number by which tags are sorted. */
function tagNumber(name: string): number {
  return uint32At(concatBytes([utf8(name), new Uint8Array(4 - name.length)]));
}

function tagName(tag: number): string {
  return String.fromCharCode(...uint32s(tag)).replace(/\0+$/, "");
}

function encodeFields(fields: Fields): Uint8Array {
  const sorted = Object.entries(fields)
    .map(([name, value]) => ({ tag: tagNumber(name), value }))
    .sort((a, b) => a.tag - b.tag);
  let end = 0;
  const ends = sorted.map(({ value }) => {
    assert(value.length % 4 === 0, "values consist of whole words");
    end += value.length;
    return end;
  });
  const header = uint32s(sorted.length, ...ends.slice(0, -1), ...sorted.map(({ tag }) => tag));
  return concatBytes([header, ...sorted.map(({ value }) => value)]);
}

/** Reads a message strictly: ascending tags, and offsets that stay within it. */
function decodeFields(message: Uint8Array | undefined): Fields | undefined {
  const count = uint32At(message);
  if (message === undefined || count < 1 || count > tagsMax || message.length < 8 * count)
    return undefined;
  const fields: Record<string, Uint8Array> = {};
  let previousTag = -1;
  let start = 8 * count;
  for (let i = 0; i < count; i++) {
    const tag = uint32At(message, 4 * (count + i));
    const end = i === count - 1 ? message.length : 8 * count + uint32At(message, 4 * (i + 1));
    if (tag <= previousTag || end < start || end > message.length || end % 4 !== 0)
      return undefined;
    fields[tagName(tag)] = message.subarray(start, end);
    [previousTag, start] = [tag, end];
  }
  return fields;
}

function packet(message: Uint8Array): Uint8Array {
  return concatBytes([magic, uint32s(message.length), message]);
}

function unwrapPacket(wire: Uint8Array): Uint8Array | undefined {
  const isPacket =
    wire.length > headerBytes &&
    equalBytes(wire.subarray(0, magic.length), magic) &&
    uint32At(wire, magic.length) === wire.length - headerBytes;
  return isPacket ? wire.subarray(headerBytes) : undefined;
}

const serverTag = (key: PublicKey): Uint8Array => sha512Half(Uint8Array.of(0xff), fromHex(key));
const requestLeaf = (request: Uint8Array): Uint8Array => sha512Half(Uint8Array.of(0), request);

/** Builds a request for the time of the host with this node key. `nonce` has 32 bytes. */
export function requestTime(key: PublicKey, nonce: Uint8Array): Uint8Array {
  assert(nonce.length === nonceBytes, "a nonce has 32 bytes");
  const fields = { VER: uint32s(version), SRV: serverTag(key), NONC: nonce, TYPE: uint32s(0) };
  const filler = requestBytes - encodeFields({ ...fields, ZZZZ: new Uint8Array(0) }).length;
  return packet(encodeFields({ ...fields, ZZZZ: new Uint8Array(filler) }));
}

/** The nonce of a request that is chained to an earlier response. It proves that the response came first. */
export function nextNonce(response: Uint8Array, random: Uint8Array): Uint8Array {
  return sha512Half(response, random);
}

/** A key that signs the time for a while, so that the host's own key is used rarely. */
export interface Delegation {
  readonly key: PublicKey;
  readonly signer: Signer;
  readonly certificate: Uint8Array;
  readonly endS: number;
  readonly spelling: ContextSpelling;
}

/** Lets `signer` sign the time for the host with the node key of `owner`. */
export function delegate(
  owner: Signer,
  signer: Signer,
  {
    sinceS,
    endS,
    spelling = "rfc",
  }: { readonly sinceS: number; readonly endS: number; readonly spelling?: ContextSpelling },
): Delegation {
  const PUBK = fromHex(signer.publicKey);
  const MINT = timestamp(sinceS);
  const MAXT = timestamp(endS);
  const DELE = encodeFields({ PUBK, MINT, MAXT });
  const SIG = owner.sign(concatBytes([contexts[spelling].delegation, DELE]));
  return { key: owner.publicKey, signer, certificate: encodeFields({ SIG, DELE }), endS, spelling };
}

/** Responds to a request. Error code: MALFORMED for anything but a request of this version to this host. */
export function respondWithTime(
  request: Uint8Array,
  { key, signer, certificate, spelling }: Delegation,
  nowMs: number,
): Result<Uint8Array> {
  const { VER, SRV, NONC, TYPE } = decodeFields(unwrapPacket(request)) ?? {};
  const versions = Array.from({ length: (VER?.length ?? 0) / 4 }, (_, i) => uint32At(VER, 4 * i));
  const isForThisHost = SRV === undefined || equalBytes(SRV, serverTag(key));
  const isRequest = TYPE?.length === 4 && uint32At(TYPE) === 0 && NONC?.length === nonceBytes;
  if (NONC === undefined || !isRequest || !isForThisHost || !versions.includes(version))
    return fail("MALFORMED", "this is not a Roughtime request (RFC 10049) to this host");
  const SREP = encodeFields({
    VER: uint32s(version),
    RADI: uint32s(radiusS),
    MIDP: timestamp(Math.floor(nowMs / 1000)),
    VERS: uint32s(version),
    ROOT: requestLeaf(request),
    // Not a tag of the standard, whose unit is the second. Other clients ignore it.
    MSEC: uint32s(nowMs % 1000),
  });
  const SIG = signer.sign(concatBytes([contexts[spelling].response, SREP]));
  const path = { PATH: new Uint8Array(0), INDX: uint32s(0) };
  const response = { SIG, NONC, TYPE: uint32s(1), ...path, SREP, CERT: certificate };
  const wire = packet(encodeFields(response));
  assert(wire.length < requestBytes, "a response is shorter than a whole request");
  return ok(wire);
}

/** What a host signed: the time, and how wrong it may be. */
export interface SignedTime {
  readonly atMs: number;
  readonly radiusMs: number;
}

/** The key to which a host delegated signing, and its period of validity. `undefined` unless that host signed it. */
function verifyDelegation(
  certificate: Uint8Array | undefined,
  { key, verifier }: { readonly key: PublicKey; readonly verifier: Verifier },
):
  | {
      readonly signer: PublicKey;
      readonly sinceS: number;
      readonly endS: number;
      readonly spelling: ContextSpelling;
    }
  | undefined {
  const { SIG, DELE } = decodeFields(certificate) ?? {};
  const { PUBK, MINT, MAXT } = decodeFields(DELE) ?? {};
  const signer = PUBK && toHex(PUBK);
  if (SIG === undefined || DELE === undefined || !isPublicKey(signer)) return undefined;
  const spelling = spellings.find((candidate) =>
    verifier.verify(key, concatBytes([contexts[candidate].delegation, DELE]), SIG),
  );
  return spelling && { signer, sinceS: readTimestamp(MINT), endS: readTimestamp(MAXT), spelling };
}

/** Verifies a response to a request. Error codes: BAD_SIGNATURE, WRONG_ANSWER. */
export function readTime(
  wire: Uint8Array,
  expected: { readonly request: Uint8Array; readonly key: PublicKey; readonly verifier: Verifier },
): Result<SignedTime> {
  const { SIG, TYPE, PATH, SREP, CERT, INDX } = decodeFields(unwrapPacket(wire)) ?? {};
  const delegated = verifyDelegation(CERT, expected);
  const isSigned =
    delegated !== undefined &&
    SREP !== undefined &&
    SIG !== undefined &&
    expected.verifier.verify(
      delegated.signer,
      concatBytes([contexts[delegated.spelling].response, SREP]),
      SIG,
    );
  if (!isSigned) return fail("BAD_SIGNATURE", "the time is not signed by this host");
  const { RADI, MIDP, ROOT, MSEC } = decodeFields(SREP) ?? {};
  const atS = readTimestamp(MIDP);
  const radius = uint32At(RADI);
  const isInTime = atS >= delegated.sinceS && atS <= delegated.endS;
  const root = batchRoot(requestLeaf(expected.request), { path: PATH, index: uint32At(INDX) });
  const coversRequest = root !== undefined && ROOT !== undefined && equalBytes(root, ROOT);
  if (!isInTime || !coversRequest || radius === 0 || uint32At(TYPE) !== 1)
    return fail("WRONG_ANSWER", "the signed time is not a response to this request");
  return ok({ atMs: 1000 * atS + (uint32At(MSEC) % 1000), radiusMs: 1000 * radius });
}

/** Merkle root of a batch of requests; `undefined` if the path does not fit the index. */
function batchRoot(
  leaf: Uint8Array,
  {
    path = new Uint8Array(0),
    index,
  }: { readonly path?: Uint8Array | undefined; readonly index: number },
): Uint8Array | undefined {
  let hash = leaf;
  let rest = index;
  for (let at = 0; at < path.length; at += 32) {
    const node = path.subarray(at, at + 32);
    const pair = rest % 2 === 0 ? [hash, node] : [node, hash];
    hash = sha512Half(Uint8Array.of(1), ...pair);
    rest = Math.floor(rest / 2);
  }
  return rest === 0 && path.length % 32 === 0 && path.length <= 32 * 32 ? hash : undefined;
}
