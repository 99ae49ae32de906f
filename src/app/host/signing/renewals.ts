import { fromHex, type PublicKey, type Steps } from "../../../core/base/index.ts";
import { sha256 } from "../../../core/crypto/index.ts";
import {
  type Change,
  fingerprint,
  type KeyRule,
  type Leaf,
  leavesOf,
  lookup,
  madeBeside,
  rulesOn,
  signingRules,
  writeRule,
} from "../../../core/mirror/index.ts";
import { Limiter, runInSlices } from "../../shared/async/index.ts";
import type { ContentHashes } from "./content-hashes.ts";
import { DueGroups } from "./due-groups.ts";
import { isSignedBy } from "./forms.ts";
import { PresentTree } from "./present-tree.ts";
import type { FileSigning, Publisher } from "./publisher.ts";
import { signFiles } from "./signed-files.ts";
import { GoneError, type SignerParts, type Signing } from "./signing.ts";

const dayMs = 86_400_000;
/** Time until files that could not be signed are tried again, at first and at most; longest time for some, milliseconds. */
const [againMs, againMostMs, longestMs] = [60_000, 3_600_000, 120_000];
/** Updates that are signed at a time, and how often the files are looked at until all are signed. */
const [updatesAtOnce, passesMax] = [8, 5];
/** Files that are looked at before those that lack nothing are forgotten, and those that are signed before others. */
const [coveredAtOnce, dueMax] = [10_000, 100_000];
const filesPerStep = 1000;
/** A signature takes up no more than this at the end of its file, bytes. */
const signatureBytesMax = 8192;
/** Longer ones are no descriptions of a store path, bytes. */
const narinfoBytesMax = 262_144;

/** A file, and the rules that name it. */
interface Covered {
  readonly path: string;
  readonly leaf: Leaf;
  readonly rules: readonly KeyRule[];
}

/** A file that lacks a signature by a rule. */
interface Due extends Pick<Covered, "path" | "leaf"> {
  readonly by: KeyRule;
  /** What is now where its signatures will be. */
  readonly before: ReadonlyMap<string, Leaf | undefined>;
}

/** One time of looking at the files of a tree. */
interface Run {
  /** The order's day. */
  readonly day: number;
  /** Whether there is another day, or another rule. */
  readonly isOver: () => boolean;
  /** Files that cannot be signed, with the form. */
  readonly skipped: Set<string>;
}

/** For which rules, and which day, the files of a tree were looked at, and when to look again. */
interface Looked {
  readonly now: string;
  readonly againMs: number;
  /** Attempts in a row at which not all files could be signed. */
  readonly failures: number;
}

/**
 * Signs files that are there already: those that a new rule names, and each day those whose signatures count for some days
 * only. So apt refuses a mirror that shows an old state. The day begins at midnight UTC, by the order's time.
 *
 * All writers must ask for the same signatures, though each sees the tree at another moment. So files are signed in groups
 * that follow from their names, and a file that changes disturbs only its own group.
 */
export class Renewals {
  readonly #of: SignerParts;
  readonly #signing: Signing;
  readonly #publisher: Publisher;
  readonly #hashes: ContentHashes;
  /** Bound: one per tree with files that are signed. */
  readonly #looked = new Map<string, Looked>();
  readonly #oneTree = new Limiter(1, Number.POSITIVE_INFINITY);

  constructor(of: SignerParts, { signing, publisher, hashes }: FileSigning) {
    this.#of = of;
    this.#hashes = hashes;
    this.#signing = signing;
    this.#publisher = publisher;
  }

  look(): void {
    const day = Math.floor(this.#signing.nowMs / dayMs);
    const all = signingRules(this.#of.role.state.policy);
    const rules = all.filter(({ key }) => this.#signing.keys.has(key));
    // Signatures that end soon come first.
    const isUrgent = ({ rule }: KeyRule): number => Number(rule.days !== undefined);
    const sorted = rules.toSorted((a, b) => isUrgent(b) - isUrgent(a));
    const trees = new Set(sorted.map(({ rule }) => rule.tree));
    for (const tree of this.#looked.keys()) if (!trees.has(tree)) this.#looked.delete(tree);
    for (const tree of trees) {
      const own = rules.filter(({ rule }) => rule.tree === tree);
      const now = own.map(({ key, rule }) =>
        [key, writeRule(rule), ...(rule.days === undefined ? [] : [day])].join(" "),
      );
      this.#lookAt(tree, own, { day, now: now.join("\n") });
    }
  }

  #lookAt(
    tree: string,
    rules: readonly KeyRule[],
    { day, now }: { readonly day: number; readonly now: string },
  ): void {
    const before = this.#looked.get(tree);
    const isNew = before?.now !== now;
    if (!isNew && performance.now() < before.againMs) return;
    const failures = isNew ? 0 : before.failures;
    const set = (againMs: number, more = 0): void => {
      if (this.#looked.get(tree)?.now === now)
        this.#looked.set(tree, { now, againMs, failures: failures + more });
    };
    this.#looked.set(tree, { now, againMs: Number.POSITIVE_INFINITY, failures });
    const run = {
      ...{ day, skipped: new Set<string>() },
      // What a failed attempt had left to do is done by the next one.
      isOver: () => {
        const present = this.#looked.get(tree);
        return present?.now !== now || present.failures !== failures;
      },
    };
    this.#oneTree
      .run(() => this.#signTree(tree, rules, run))
      // Updates that were signed by the former rules may have appeared meanwhile.
      .then(() => set(isNew ? performance.now() + againMs : Number.POSITIVE_INFINITY))
      .catch((error: unknown) => {
        set(performance.now() + Math.min(againMostMs, againMs * 2 ** failures), 1);
        this.#of.log.warn({ tree, reason: String(error) }, "cannot sign all files that are there");
      });
  }

  async #signTree(tree: string, rules: readonly KeyRule[], run: Run): Promise<void> {
    for (let [pass, doneTo] = [0, ""]; pass < passesMax && !run.isOver(); ) {
      const { groups, to } = await this.#dueIn(tree, rules, run);
      const names = [...groups.keys()].sort();
      const [first] = names;
      if (first === undefined || run.isOver()) return;
      // Groups that were signed and are due again have changed meanwhile.
      if (first <= doneTo) pass++;
      doneTo = to;
      const atOnce = new Limiter(updatesAtOnce, Number.POSITIVE_INFINITY);
      const signing = names.map((name) =>
        atOnce.run(() => this.#sign(tree, groups.get(name) ?? [], run)),
      );
      await Promise.all(signing);
    }
    if (!run.isOver()) throw new GoneError(`files of ${tree} change while they are signed`);
  }

  /** Files of a tree that lack a signature: all, or those of the first groups if there are very many. */
  async #dueIn(tree: string, rules: readonly KeyRule[], run: Run): Promise<DueGroups<Due>> {
    const { archive, role } = this.#of;
    const due = new DueGroups<Due>(dueMax);
    const found = lookup(archive.directories, role.state.trees, [tree]);
    if (found?.kind !== "directory") return due;
    const leaves = leavesOf(archive.directories, found.root);
    for (;;) {
      const covered = await runInSlices(nextCovered(leaves, rules));
      if (covered.length === 0 || run.isOver()) return due;
      for (const one of covered)
        if (due.takes(one.path)) due.add(one.path, await this.#dueOf(tree, one, run));
    }
  }

  async #dueOf(tree: string, { path, leaf, rules }: Covered, run: Run): Promise<readonly Due[]> {
    const now = new PresentTree(this.#of, tree);
    const all = rules.flatMap((by): readonly Due[] => {
      if (run.skipped.has(nameOf({ path, leaf, by }))) return [];
      const before = new Map(placesOf(path, by).map((place) => [place, now.leafAt(place)]));
      return [{ path, leaf, by, before }];
    });
    const due: Due[] = [];
    for (const one of all)
      try {
        if (!(await this.#isSigned(now, one, run.day))) due.push(one);
      } catch (error) {
        this.#of.log.warn({ tree, path, reason: String(error) }, "cannot read a signature");
      }
    // Such a file is published again itself, after which all its signatures must be new.
    return due.some(({ by }) => by.rule.patienceS !== undefined) ? all : due;
  }

  async #isSigned(now: PresentTree, { path, by, before }: Due, day: number): Promise<boolean> {
    const { key, rule } = by;
    const [[place, leaf] = [], ...others] = before;
    const named = this.#signing.keys.get(key);
    if (named === undefined || place === undefined) return true;
    if (leaf?.kind !== "file") return false;
    // `Release.gpg`, which is there unless the signature counts for some days only.
    if (others.some(([, other]) => (other === undefined) !== (rule.days !== undefined)))
      return false;
    const changedMs = now.changedMs(place);
    if (changedMs < now.changedMs(path)) return false;
    if (rule.days !== undefined && changedMs < day * dayMs) return false;
    // Somebody else may have made it.
    const content = await this.#signatureIn(place, leaf, rule.form);
    if (content === undefined) return place === path;
    return isSignedBy(rule.form, content, { ...named, publicKey: fromHex(named.publicKey) });
  }

  /** The part of a file that has a signature; `undefined` if it is too long to be such a file. */
  async #signatureIn(
    place: string,
    { digest, size }: Extract<Leaf, { kind: "file" }>,
    form: KeyRule["rule"]["form"],
  ): Promise<Uint8Array | undefined> {
    const { blobs } = this.#of.store;
    const hasText = form === "note" || /(^|\/)InRelease$/.test(place);
    const most = form === "nix" ? narinfoBytesMax : signatureBytesMax;
    if (size <= most) return blobs.read(digest);
    if (!hasText) return undefined;
    const pieces: Uint8Array[] = [];
    for await (const piece of blobs.stream(digest, size - most, size)) pieces.push(piece);
    return Buffer.concat(pieces);
  }

  /** Signs some files with one update. */
  async #sign(tree: string, due: readonly Due[], run: Run): Promise<void> {
    if (run.isOver()) return;
    const [[place = ""] = []] = due[0]?.before ?? [];
    const now = new PresentTree(this.#of, tree);
    const beforeMs = now.changedMs(place);
    for (const { path, leaf } of due) now.expect(path, leaf);
    let endMs = Number.POSITIVE_INFINITY;
    const isLate = (): boolean => performance.now() > endMs;
    const isGone = (): boolean =>
      now.changedMs(place) !== beforeMs || !now.isAsSeen || run.isOver() || isLate();
    // To hash the files takes as long as it takes.
    const onHashed = (): void => {
      endMs = performance.now() + longestMs;
    };
    await this.#publish(tree, due, { day: run.day, isGone, onHashed }).catch((error: unknown) => {
      if (!(error instanceof GoneError)) return this.#signApart(error, { tree, due, run });
      if (isLate()) throw error;
      return undefined;
    });
  }

  /** Signs files one by one, since one of them cannot be signed. */
  async #signApart(
    error: unknown,
    { tree, due, run }: { readonly tree: string; readonly due: readonly Due[]; readonly run: Run },
  ): Promise<void> {
    const [first, ...others] = due;
    if (others.length > 0) {
      for (const one of due) await this.#sign(tree, [one], run);
      return;
    }
    if (first !== undefined) run.skipped.add(nameOf(first));
    this.#of.log.warn({ tree, path: first?.path, reason: String(error) }, "cannot sign a file");
  }

  async #publish(
    tree: string,
    due: readonly Due[],
    {
      day,
      isGone,
      onHashed,
    }: { readonly day: number; readonly isGone: () => boolean; readonly onHashed: () => void },
  ): Promise<void> {
    const files = new Map<string, Due[]>();
    for (const one of due) files.set(one.path, [...(files.get(one.path) ?? []), one]);
    const now = new PresentTree(this.#of, tree);
    const signed = await signFiles(
      [...files].map(([path, [one]]) => ({ path, leaf: one?.leaf, expect: "anything" })),
      {
        rulesOn: (path) => files.get(path)?.map(({ by }) => by) ?? [],
        keys: this.#signing.keys,
        timeOf: (path) => {
          const isDated = files.get(path)?.some(({ by }) => by.rule.days !== undefined);
          return this.#timeOf(now.changedMs(path), isDated ? day : 0);
        },
        leafAt: (path) => now.leafAt(path),
        ...{ isGone, blobs: this.#of.store.blobs, hashes: this.#hashes, work: (step) => step() },
        sign: (name, messages) => {
          onHashed();
          return this.#signing.signMany(name, messages, isGone);
        },
      },
    );
    const before = new Map(due.flatMap((one) => [...one.before]));
    const changes = signed.changes.flatMap((change): readonly Change[] => {
      const own = files.get(change.path);
      const [source] = own ?? [];
      // Only where updates can appear unsigned, a file can change without its signature.
      if (source !== undefined && change.leaf === source.leaf)
        return own?.every(({ by }) => by.rule.patienceS === undefined)
          ? []
          : [{ ...change, expect: fingerprint(source.leaf) }];
      const present = before.get(change.path);
      if (present === undefined && change.leaf === undefined) return [];
      return [{ ...change, expect: present === undefined ? "absent" : fingerprint(present) }];
    });
    const [by] = due.map((one): PublicKey => one.by.key);
    if (changes.length === 0 || by === undefined) return;
    // The same signatures may have been there before, and are gone.
    const names = changes.map(({ path, leaf }) =>
      [path, now.changedMs(path), leaf && fingerprint(leaf)].join(" "),
    );
    const nonce = sha256(Buffer.from([tree, ...names].join("\n"))).slice(0, 32);
    const what = { tree, baseHeight: 0, nonce, signed: { ...signed, changes }, by, isGone };
    await this.#publisher.publish(what);
  }

  /** The same time at every writer: not before the day, the file or the key. */
  #timeOf(changedMs: number, day: number): number {
    const made = [...this.#signing.keys.values()].map(({ createdS }) => createdS);
    return Math.max((day * dayMs) / 1000, Math.ceil(changedMs / 1000), ...made);
  }
}

const nameOf = ({ path, leaf, by }: Omit<Due, "before">): string =>
  `${by.rule.form} ${fingerprint(leaf)} ${path}`;

/** Where the signatures of a file are: beside it, or in it. */
function placesOf(path: string, { rule }: KeyRule): readonly string[] {
  const beside = madeBeside(rule.form, path);
  return beside.length === 0 ? [path] : beside;
}

/** The next files that rules name, among those that `leaves` has left. */
function* nextCovered(
  leaves: Iterator<{ readonly path: string; readonly leaf: Leaf }>,
  rules: readonly KeyRule[],
): Steps<readonly Covered[]> {
  const found: Covered[] = [];
  let count = 0;
  for (let next = leaves.next(); next.done !== true; next = leaves.next()) {
    const { path, leaf } = next.value;
    if (++count % filesPerStep === 0) yield filesPerStep;
    const own = leaf.kind === "file" ? rulesOn(rules, path) : [];
    if (own.length > 0) found.push({ path, leaf, rules: own });
    if (found.length === coveredAtOnce) break;
  }
  return found;
}
