import { assert, type Digest, fromHex, limits, type PublicKey } from "../../base/index.ts";
import {
  bytes,
  digest,
  encode,
  exactBytes,
  fields,
  list,
  natural,
  optional,
  publicKey,
  read,
  require,
  type Shape,
  text,
  type Value,
} from "../../codec/index.ts";
import type { Holders } from "../../secret/index.ts";
import type { Attempt } from "./attempt.ts";
import {
  commitmentsShape,
  encodeJointWord,
  messagesMax,
  readJointWord,
  type SignedJointWord,
  type Wanted,
  wantedShape,
  wantedValue,
} from "./messages.ts";

/** A key that the writers hold together, and nobody alone. It is part of the replicated state. */
export interface JointKey {
  /** The change that asked for it. */
  readonly by: Digest;
  /** When it was asked for; for an imported one, what its owner says. POSIX seconds. */
  readonly createdS: number;
  /** `undefined` until it is made. */
  readonly publicKey: PublicKey | undefined;
  /** The epoch whose writers have shares, and how often shares were dealt anew before. */
  readonly epoch: number;
  readonly round: number;
  /** Changes whenever something is said about its shares. */
  readonly words: number;
  /** The key's signature under its own name, for programs that want one. */
  readonly certificate: Uint8Array | undefined;
  /** The 8 bytes by which minisign and signify find an imported key. */
  readonly number: Uint8Array | undefined;
  /** Absent in protocol version 1. */
  readonly dkg?: DkgState;
}

/** What the DKG of a key remembers across its sessions. */
export interface DkgState {
  /** Whether administrators allowed the key to be created although some writers have not confirmed their shares. */
  readonly allowsAbsent: boolean;
  /** Node keys of the dealers that were proven to cheat in `epoch`. Their dealings count again in the next epoch. */
  readonly excluded: readonly PublicKey[];
  readonly epoch: number;
}

/** Dealers come from two committees at most. More are not remembered, and the oldest make room. */
export const excludedMax: number = 2 * limits.committeeWritersMax;

const dkgShape: Shape<DkgState> = (value, what) => {
  const [allowsAbsent, excluded, epoch] = fields(3)(value, what);
  return {
    allowsAbsent: natural(1)(allowsAbsent, `${what}.allowsAbsent`) === 1,
    excluded: list(publicKey, excludedMax)(excluded, `${what}.excluded`),
    epoch: natural(limits.epochsMax)(epoch, `${what}.epoch`),
  };
};

export function jointKeyValue([name, key]: readonly [string, JointKey]): Value {
  const { by, createdS, publicKey: known, epoch, round, words, certificate, number, dkg } = key;
  const made = known === undefined ? null : fromHex(known);
  const signed = [certificate ?? null, number ?? null];
  const later = dkg ? [[dkg.allowsAbsent ? 1 : 0, dkg.excluded.map(fromHex), dkg.epoch]] : [];
  return [name, fromHex(by), createdS, made, epoch, round, words, ...signed, ...later];
}

export const jointKeyShape: Shape<readonly [string, JointKey]> = (value, what) => {
  const [name, by, createdS, known, epoch, round, words, ...signed] = fields(9, 1)(value, what);
  const [certificate, number, dkg] = signed;
  return [
    text(limits.treeNameBytesMax)(name, `${what}.name`),
    {
      by: digest(by, `${what}.by`),
      createdS: natural()(createdS, `${what}.createdS`),
      publicKey: optional(publicKey)(known, `${what}.publicKey`) ?? undefined,
      epoch: natural(limits.epochsMax)(epoch, `${what}.epoch`),
      round: natural()(round, `${what}.round`),
      words: natural()(words, `${what}.words`),
      certificate: optional(exactBytes(64))(certificate, `${what}.certificate`) ?? undefined,
      number: optional(exactBytes(8))(number, `${what}.number`) ?? undefined,
      ...(dkg === undefined ? {} : { dkg: dkgShape(dkg, `${what}.dkg`) }),
    },
  ];
};

/** A request for signatures, as the state lists it. A {@link Signing} has the rest. */
export interface OpenSigning {
  readonly key: string;
  /** Place of the writer that asked first. */
  readonly by: number;
  readonly sinceMs: number;
  readonly isDone: boolean;
  /** Changes whenever somebody says something about it. */
  readonly words: number;
}

export function openSigningValue([id, one]: readonly [Digest, OpenSigning]): Value {
  return [fromHex(id), one.key, one.by, one.sinceMs, one.isDone ? 1 : 0, one.words];
}

export const openSigningShape: Shape<readonly [Digest, OpenSigning]> = (value, what) => {
  const [id, key, by, sinceMs, isDone, words] = fields(6)(value, what);
  return [
    digest(id, `${what}.id`),
    {
      key: text(limits.treeNameBytesMax)(key, `${what}.key`),
      by: natural(limits.committeeWritersMax)(by, `${what}.by`),
      sinceMs: natural()(sinceMs, `${what}.sinceMs`),
      isDone: natural(1)(isDone, `${what}.isDone`) === 1,
      words: natural()(words, `${what}.words`),
    },
  ];
};

/** Signed words by the places of who said them. The owner of an imported key is no writer, and has place 0. */
export type Words = ReadonlyMap<number, SignedJointWord>;

/** Who has shares of a joint key, and from which dealings they result. */
export interface Custody {
  /** The epoch of the holders. */
  readonly epoch: number;
  readonly holders: Holders;
  readonly dealings: Words;
  /** Whether holders dealt their shares again. Otherwise the dealings add up to a new key. */
  readonly isAgain: boolean;
  readonly coefficients: readonly Uint8Array[];
  /** Holders who have compared their shares. */
  readonly agreed: ReadonlySet<number>;
  /** Dealers who lied about these shares. In protocol version 2: only those whose dealings are part of them. */
  readonly liars: ReadonlySet<number>;
}

/** Shares that are being dealt to the writers of an epoch. */
export interface Handover {
  readonly epoch: number;
  /** As many as are needed. */
  readonly dealings: Words;
  /** Dealers who lied. Protocol version 2 has them in {@link DkgState}. */
  readonly liars: ReadonlySet<number>;
  /** Writers who have compared their shares. */
  readonly agreed: ReadonlySet<number>;
  /** Order time since which there are enough dealings; 0 if there are not. */
  readonly enoughMs: number;
}

const most = limits.committeeWritersMax;
const placeShape = natural(most);
const placesShape: Shape<ReadonlySet<number>> = (value, what) =>
  new Set(list(placeShape, most)(value, what));

const wordsValue = (dealings: Words): Value => [...dealings.values()].map(encodeJointWord);
const wordsShape: Shape<Words> = (value, what) =>
  new Map(
    list(bytes(limits.messageBytesMax), most)(value, what).map((wire) => {
      const word = readJointWord(wire);
      require(word.ok, `${what} are words`);
      return [word.value.place, word.value];
    }),
  );

export function encodeCustody(custody: Custody): Uint8Array {
  const { epoch, holders, dealings, isAgain, coefficients, agreed, liars } = custody;
  const holding = [holders.needs, holders.keys.map(fromHex)];
  const about = [[...agreed], [...liars]];
  return encode([epoch, holding, wordsValue(dealings), isAgain ? 1 : 0, coefficients, ...about]);
}

/** Reads from the store who has shares. */
export function decodeCustody(stored: Uint8Array): Custody {
  return fromStore(stored, (value, what) => {
    const [epoch, holding, dealings, isAgain, ...more] = fields(7)(value, what);
    const [coefficients, agreed, liars] = more;
    const [needs, keys] = fields(2)(holding, `${what}.holders`);
    return {
      epoch: natural(limits.epochsMax)(epoch, `${what}.epoch`),
      holders: {
        needs: placeShape(needs, `${what}.needs`),
        keys: list(publicKey, most)(keys, `${what}.keys`),
      },
      dealings: wordsShape(dealings, `${what}.dealings`),
      isAgain: natural(1)(isAgain, `${what}.isAgain`) === 1,
      coefficients: list(exactBytes(32), most)(coefficients, `${what}.coefficients`),
      agreed: placesShape(agreed, `${what}.agreed`),
      liars: placesShape(liars, `${what}.liars`),
    };
  });
}

export function encodeHandover({ epoch, dealings, liars, agreed, enoughMs }: Handover): Uint8Array {
  return encode([epoch, wordsValue(dealings), [...liars], [...agreed], enoughMs]);
}

/** Reads from the store what is being dealt. */
export function decodeHandover(stored: Uint8Array): Handover {
  return fromStore(stored, (value, what) => {
    const [epoch, dealings, liars, agreed, enoughMs] = fields(5)(value, what);
    return {
      epoch: natural(limits.epochsMax)(epoch, `${what}.epoch`),
      dealings: wordsShape(dealings, `${what}.dealings`),
      liars: placesShape(liars, `${what}.liars`),
      agreed: placesShape(agreed, `${what}.agreed`),
      enoughMs: natural()(enoughMs, `${what}.enoughMs`),
    };
  });
}

function fromStore<T>(stored: Uint8Array, shape: Shape<T>, itemsMax?: number): T {
  const found = read(stored, shape, "joint key", itemsMax);
  assert(found.ok, "the store has what was written");
  return found.value;
}

/** A request for signatures, in the store. */
export interface Signing {
  readonly wanted: Wanted;
  /** Commitments that no attempt uses yet, by the places of who waits. */
  readonly waiting: ReadonlyMap<number, readonly Uint8Array[]>;
  readonly attempts: readonly Signers[];
  /** How often each writer took part. */
  readonly turns: ReadonlyMap<number, number>;
  /** How often each writer left an attempt without its part. */
  readonly debts: ReadonlyMap<number, number>;
  /** Who gave a wrong part. */
  readonly liars: ReadonlySet<number>;
  /** One for each message, once they are there. */
  readonly signatures: readonly Uint8Array[] | undefined;
}

/** An attempt, and what its signers have said. */
export interface Signers extends Pick<Attempt, "signers"> {
  readonly words: Words;
}

/** Entries by the places of writers. */
export const byPlace = <T>(shape: Shape<T>): Shape<ReadonlyMap<number, T>> => {
  const one: Shape<readonly [number, T]> = (value, what) => {
    const [place, of] = fields(2)(value, what);
    return [placeShape(place, `${what}.place`), shape(of, what)];
  };
  return (value, what) => new Map(list(one, most)(value, what));
};

const pairs = (map: ReadonlyMap<number, Value>): Value =>
  [...map].map(([place, of]) => [place, of]);

export function encodeSigning(signing: Signing): Uint8Array {
  const { wanted, waiting, attempts, turns, debts, liars, signatures } = signing;
  return encode([
    wantedValue(wanted),
    pairs(waiting),
    attempts.map(({ signers, words }) => [pairs(signers), wordsValue(words)]),
    [pairs(turns), pairs(debts)],
    [...liars],
    signatures ?? null,
  ]);
}

const signersShape: Shape<Signers> = (value, what) => {
  const [signers, words] = fields(2)(value, what);
  return {
    signers: byPlace(commitmentsShape)(signers, `${what}.signers`),
    words: wordsShape(words, `${what}.words`),
  };
};

/** Reads a request for signatures from the store. */
export function decodeSigning(stored: Uint8Array): Signing {
  const shape: Shape<Signing> = (value, what) => {
    const [wanted, waiting, attempts, counts, liars, signatures] = fields(6)(value, what);
    const [turns, debts] = fields(2)(counts, `${what}.counts`);
    return {
      wanted: wantedShape(wanted, `${what}.wanted`),
      waiting: byPlace(commitmentsShape)(waiting, `${what}.waiting`),
      attempts: list(signersShape, 16)(attempts, `${what}.attempts`),
      turns: byPlace(natural())(turns, `${what}.turns`),
      debts: byPlace(natural())(debts, `${what}.debts`),
      liars: placesShape(liars, `${what}.liars`),
      signatures:
        optional(list(exactBytes(64), messagesMax))(signatures, `${what}.signatures`) ?? undefined,
    };
  };
  return fromStore(stored, shape, signingItemsMax);
}

const signingItemsMax = 16 * most * 2 * (most + 3);

/** A checkpoint that a joint key signed, as the store keeps the newest one. */
export function encodeSignedCheckpoint(
  { size, message }: { readonly size: number; readonly message: Uint8Array },
  signature: Uint8Array,
): Uint8Array {
  return encode([size, message, signature]);
}

/** Reads {@link encodeSignedCheckpoint}. */
export function decodeSignedCheckpoint(stored: Uint8Array): {
  readonly size: number;
  readonly message: Uint8Array;
  readonly signature: Uint8Array;
} {
  return fromStore(stored, (value, what) => {
    const [size, message, signature] = fields(3)(value, what);
    return {
      size: natural()(size, `${what}.size`),
      message: bytes(limits.messageBytesMax)(message, `${what}.message`),
      signature: exactBytes(64)(signature, `${what}.signature`),
    };
  });
}
