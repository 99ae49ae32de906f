import { type Digest, fromHex, limits, type PublicKey } from "../../base/index.ts";
import {
  digest,
  fields,
  natural,
  optional,
  publicKey,
  type Shape,
  text,
  type Value,
} from "../../codec/index.ts";

/** An open staging tree: a copy of its target tree, to which the parts of a large update are applied. */
export interface Stage {
  readonly publisher: PublicKey;
  /** Digest of the source, the grant and the signing rules under which its parts were checked. */
  readonly terms: Digest;
  /** The height of its first part, which identifies it in the history of paths. */
  readonly opened: number;
  /** Digest of the change list of its last part. */
  readonly last: Digest;
  /** Order time of its last part, POSIX milliseconds. */
  readonly lastMs: number;
  /** The root that the target tree had at the last part. */
  readonly base: Digest | undefined;
  /** The earliest time that its changes may get in the history of paths, POSIX milliseconds. */
  readonly floorMs: number;
  /** Whether the target tree was empty at some part, so that the history of paths does not list that part. */
  readonly createsTree: boolean;
  /** For an import with witnesses, the order time until which it can be continued, POSIX milliseconds. */
  readonly expiresMs?: number;
}

/** Open stages by the name of their staging tree, the least recently continued first. */
export type Stages = ReadonlyMap<string, Stage>;

export function stageValue([name, stage]: readonly [string, Stage]): Value {
  const { publisher, terms, opened, last, lastMs, base, floorMs, createsTree } = stage;
  return [
    name,
    fromHex(publisher),
    fromHex(terms),
    opened,
    fromHex(last),
    lastMs,
    base === undefined ? null : fromHex(base),
    floorMs,
    Number(createsTree),
    ...(stage.expiresMs === undefined ? [] : [stage.expiresMs]),
  ];
}

export const stageShape: Shape<readonly [string, Stage]> = (value, what) => {
  const [name, publisher, terms, opened, last, lastMs, base, floorMs, creates, expiresMs] = fields(
    9,
    1,
  )(value, what);
  return [
    text(limits.treeNameBytesMax)(name, `${what}.name`),
    {
      publisher: publicKey(publisher, `${what}.publisher`),
      terms: digest(terms, `${what}.terms`),
      opened: natural()(opened, `${what}.opened`),
      last: digest(last, `${what}.last`),
      lastMs: natural()(lastMs, `${what}.lastMs`),
      base: optional(digest)(base, `${what}.base`) ?? undefined,
      floorMs: natural()(floorMs, `${what}.floorMs`),
      createsTree: natural(1)(creates, `${what}.createsTree`) === 1,
      ...(expiresMs !== undefined && { expiresMs: natural()(expiresMs, `${what}.expiresMs`) }),
    },
  ];
};

/** The kinds of sources whose files the writers check one by one. Others need an index in the same update. */
export const divisibleSources: readonly string[] = ["dir", "rsync", "http", "apt"];
