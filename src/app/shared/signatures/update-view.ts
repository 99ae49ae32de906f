import { isLongerThan, limits, type Steps } from "../../../core/base/index.ts";
import {
  type Change,
  fingerprint,
  isSignature,
  isSignatureOf,
  type KeyRule,
  type Leaf,
  linkedPath,
  parsePath,
  type SignatureForm,
  signatureFilePaths,
  signatureLinks,
  signedFile,
} from "../../../core/mirror/index.ts";

const pathsPerStep = 1000;

/** A tree before an update, and its signing rules. */
export interface SignedTree {
  /** All rules of the tree. */
  readonly rules: readonly KeyRule[];
  /** The rules by which to sign a path. */
  readonly rulesOn: (path: string) => readonly KeyRule[];
  /** The current entry at a path. */
  readonly leafAt: (path: string) => Leaf | undefined;
}

/** A tree as an update leaves it. Decides what happens to the publisher's signatures, and to those of links. */
export class UpdateView {
  readonly #tree: SignedTree;
  /** The changes by path. Bound: twice `changesMax`, for one update. */
  readonly changes: Map<string, Change> = new Map();

  constructor(tree: SignedTree) {
    this.#tree = tree;
  }

  /** Reads the changes, and adds the unchanged files whose kept signatures change, since those are signed again. */
  *load(changes: readonly Change[]): Steps<void> {
    for (const [i, change] of changes.entries()) {
      if (i % pathsPerStep === pathsPerStep - 1) yield pathsPerStep;
      this.changes.set(change.path, change);
    }
    for (const [i, { path }] of changes.entries()) {
      if (i % pathsPerStep === pathsPerStep - 1) yield pathsPerStep;
      if (isSignature(path)) this.#addSignedFile(path);
    }
  }

  #addSignedFile(signaturePath: string): void {
    const path = signedFile(signaturePath);
    const isKept = ({ rule }: KeyRule): boolean =>
      rule.keepsSignatures === true && isSignatureOf(rule, signaturePath);
    if (this.changes.has(path) || !this.#tree.rules.some(isKept)) return;
    const leaf = this.#tree.leafAt(path);
    if (leaf?.kind === "file") this.changes.set(path, { path, leaf, expect: fingerprint(leaf) });
  }

  #leafAfter(path: string): Leaf | undefined {
    return this.changes.has(path) ? this.changes.get(path)?.leaf : this.#tree.leafAt(path);
  }

  /** The signature file that the update supplies, or the published one if the signed content stays the same. */
  keptSignature(signaturePath: string): Leaf | undefined {
    if (this.changes.has(signaturePath)) return this.#leafAfter(signaturePath);
    const path = signedFile(signaturePath);
    const before = this.#tree.leafAt(path);
    const after = this.#leafAfter(path);
    const isSame =
      before?.kind === "file" && after?.kind === "file" && before.digest === after.digest;
    return isSame ? this.#tree.leafAt(signaturePath) : undefined;
  }

  /**
   * Yields the new entries at the signature paths of a link; `undefined` removes one. If the writers sign its target,
   * they link to those signatures. Otherwise the publisher's stay, and only those of the replaced entry go.
   */
  *linkSignatures(
    link: { readonly path: string; readonly target: string },
    form: SignatureForm,
  ): Generator<readonly [string, Leaf | undefined]> {
    const links = linksToSignedFile(link, form, {
      ...this.#tree,
      leafAt: (path) => this.#leafAfter(path),
    });
    for (const path of signatureFilePaths(form, link.path)) {
      const target = links.get(path);
      if (target !== undefined) yield [path, { kind: "link", target }];
      else if (links.size > 0 || this.#isOutdated(path, form)) yield [path, undefined];
    }
  }

  /** Whether a signature that the update does not touch is the writers' one for the entry that a link replaces. */
  #isOutdated(signaturePath: string, form: SignatureForm): boolean {
    if (this.changes.has(signaturePath)) return false;
    const path = signedFile(signaturePath);
    const before = this.#tree.leafAt(path);
    if (before?.kind !== "link") return before !== undefined;
    return signatureLinks({ path, ...before }, form, this.#tree.rules).has(signaturePath);
  }
}

/** The signature links that the writers create for a link, path → target: none unless it names a file that they sign. */
export function linksToSignedFile(
  link: { readonly path: string; readonly target: string },
  form: SignatureForm,
  { rules, leafAt }: Pick<SignedTree, "rules" | "leafAt">,
): ReadonlyMap<string, string> {
  const links = signatureLinks(link, form, rules);
  const areValid =
    links.size > 0 &&
    [...links].every(
      ([path, target]) => parsePath(path).ok && !isLongerThan(target, limits.symlinkBytesMax),
    );
  return areValid && leafAt(linkedPath(link) ?? "")?.kind === "file" ? links : new Map();
}
