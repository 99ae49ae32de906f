import { Author, type Digest, fromHex, limits } from "../base/index.ts";
import {
  digest,
  fields,
  natural,
  optional,
  require,
  type Shape,
  type Value,
} from "../codec/index.ts";

/** The units of execution that can be skipped. Leaves store the index, so the order never changes. */
const unitKinds = [
  /** One ordered message. */
  "message",
  /** All messages of one kind by one author in the batch. */
  "messages",
  /** Publishing or expiring one pending update. It is refused instead. */
  "update",
  /** The same for all updates of one publisher in the batch. */
  "updates",
  /** Everything in the batch except the messages of the broadcast. */
  "batch",
  // The tasks that every batch with content runs before or after its messages.
  "expiry",
  "embargo-ends",
  "threshold-keys",
  "releases",
  "unsigned-updates",
  "epoch-end",
  "pardons",
] as const;

/** Work of a batch that belongs to no message. */
export type BatchTask = Exclude<
  ExecutionUnit["unit"],
  "message" | "messages" | "update" | "updates" | "batch"
>;

/** A part of a batch that execution can leave out (`docs/decisions/58-skipped-execution.md`). */
export interface ExecutionUnit {
  readonly unit: (typeof unitKinds)[number];
  /**
   * `message`: digest of author, kind and bytes; `messages`: of author and kind. `update`: its id. `updates`: digest of the
   * publisher's key. `undefined` for the others, of which a batch has one.
   */
  readonly id: Digest | undefined;
  /** The writer that ordered the message during which the unit was reached; `undefined` outside of messages. */
  readonly author: Author | undefined;
  /** The kind of that message. */
  readonly messageKind: number | undefined;
}

/** A unit that was left out, and the error that caused it; `undefined` if the certified log demanded it. */
export interface Skipped {
  readonly unit: ExecutionUnit;
  readonly cause: { readonly error: unknown } | undefined;
}

/** The log leaf of a skipped unit. It never holds the error's text, which may differ between hosts. */
export interface SkipLeaf extends ExecutionUnit {
  readonly kind: "skip";
  readonly epoch: number;
  /** Includes the digest, because a split or a refounding reuses commit indexes. */
  readonly commit: { readonly index: number; readonly digest: Digest };
  /** Order time of the commit, POSIX milliseconds. */
  readonly tsMs: number;
}

/** Identifies a unit within its batch. */
export function unitKey({ unit, id }: Pick<ExecutionUnit, "unit" | "id">): string {
  return `${unit}/${id ?? ""}`;
}

/** The fields of a skip leaf that follow its kind. */
export function skipLeafFields(leaf: SkipLeaf): readonly Value[] {
  return [
    leaf.epoch,
    [leaf.commit.index, fromHex(leaf.commit.digest)],
    leaf.tsMs,
    unitKinds.indexOf(leaf.unit),
    leaf.id === undefined ? null : fromHex(leaf.id),
    leaf.author ?? null,
    leaf.messageKind ?? null,
  ];
}

/** Reads a whole skip leaf. */
export const skipLeafShape: Shape<SkipLeaf> = (value, what) => {
  const [, epoch, commit, tsMs, code, id, author, messageKind] = fields(8)(value, what);
  const [index, hash] = fields(2)(commit, `${what}.commit`);
  const unit = unitKinds[natural()(code, `${what}.unit`)];
  require(unit !== undefined, `${what}.unit is known`);
  const writer = optional(natural(limits.committeeWritersMax))(author, `${what}.author`);
  return {
    kind: "skip",
    epoch: natural(limits.epochsMax)(epoch, `${what}.epoch`),
    commit: { index: natural()(index, `${what}.index`), digest: digest(hash, `${what}.digest`) },
    tsMs: natural(2 ** 48 - 1)(tsMs, `${what}.tsMs`),
    unit,
    id: optional(digest)(id, `${what}.id`) ?? undefined,
    author: writer === null ? undefined : Author(writer),
    messageKind: optional(natural())(messageKind, `${what}.messageKind`) ?? undefined,
  };
};
