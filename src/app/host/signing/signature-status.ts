import { fromHex, hasRule, limits } from "../../../core/base/index.ts";
import type { KeyRule, Leaf } from "../../../core/mirror/index.ts";
import { isSignedBy, linksToSignedFile, type Signing } from "../../shared/signatures/index.ts";
import type { LiveTree } from "./live-tree.ts";
import type { Obstacle } from "./renewal-schedule.ts";
import type { SignerDeps } from "./signer-deps.ts";

export const dayMs = 86_400_000;
/** A signature occupies at most this many bytes at the end of its file. */
const signatureBytesMax = 8192;
/** A larger file is not a `.narinfo`, bytes. */
const narinfoBytesMax = 262_144;

/** The formats whose verifiers refuse a signature from the future. */
const datedForms: readonly KeyRule["rule"]["form"][] = ["openpgp", "pacman"];

/** A file that lacks the signature that a rule requires. */
export interface UnsignedFile {
  readonly path: string;
  readonly leaf: Leaf;
  readonly keyRule: KeyRule;
  /** The current entries at the paths of its signatures. */
  readonly signatureFiles: ReadonlyMap<string, Leaf | undefined>;
}

/** Tells whether a published file has the signature that a rule requires, and whether it can get one. */
export class SignatureStatus {
  readonly #deps: Pick<SignerDeps, "role" | "store">;
  readonly #signing: Pick<Signing, "keys">;

  constructor(deps: Pick<SignerDeps, "role" | "store">, signing: Pick<Signing, "keys">) {
    this.#deps = deps;
    this.#signing = signing;
  }

  get #isLegacy(): boolean {
    return !hasRule("revisedSignatures", this.#deps.role.state);
  }

  /** Finds an obstacle in the replicated state, so that all writers leave the same files out of a group. */
  findObstacle(
    liveTree: LiveTree,
    { path, keyRule, signatureFiles }: UnsignedFile,
  ): Omit<Obstacle, "path"> | undefined {
    if (liveTree.isTakenDown(path)) {
      const kind = keyRule.rule.days === undefined ? "intended" : "final";
      return { reason: "it was taken down", kind, isCurrent: () => liveTree.isTakenDown(path) };
    }
    // The update would conflict, and with it the signatures of all other files of its group.
    const [blocked] =
      [...signatureFiles].find(([one, file]) => !file && liveTree.isDirectory(one)) ?? [];
    if (blocked === undefined) return undefined;
    const isCurrent = (): boolean => liveTree.isDirectory(blocked);
    return { reason: `${blocked} is a directory`, kind: "final", isCurrent };
  }

  /** Whether a link to a signed file lacks the links to that file's signatures. */
  lacksLinks(
    liveTree: LiveTree,
    { path, keyRule: { rule }, signatureFiles }: UnsignedFile,
    { target, rules }: { readonly target: string; readonly rules: readonly KeyRule[] },
  ): boolean {
    if (this.#isLegacy) return false;
    const tree = {
      rules,
      leafAt: (other: string) => liveTree.leafAt(other),
    };
    return [...linksToSignedFile({ path, target }, rule.form, tree)].some(
      ([signaturePath, expected]) => {
        const existing = signatureFiles.get(signaturePath);
        return existing?.kind !== "link" || existing.target !== expected;
      },
    );
  }

  async isSigned(
    liveTree: LiveTree,
    { path, keyRule, signatureFiles }: UnsignedFile,
    day: number,
  ): Promise<boolean> {
    const { key, rule } = keyRule;
    const [[signaturePath, leaf] = [], ...others] = signatureFiles;
    const thresholdKey = this.#signing.keys.get(key);
    if (thresholdKey === undefined || signaturePath === undefined) return true;
    if (leaf?.kind !== "file") return false;
    // `Release.gpg` must exist if and only if the signature never expires.
    if (others.some(([, other]) => (other === undefined) !== (rule.days !== undefined)))
      return false;
    const changedMs = liveTree.changedMs(signaturePath);
    if (changedMs < liveTree.changedMs(path)) return false;
    if (rule.days !== undefined && changedMs < day * dayMs) return false;
    if (liveTree.isTakenDown(signaturePath)) return true;
    if (datedForms.includes(rule.form) && liveTree.wasReset(signaturePath)) return false;
    // The signature may be by another key.
    const content = await this.#readSignature(signaturePath, leaf, rule.form);
    if (content === undefined) return signaturePath === path;
    return isSignedBy(rule.form, content, {
      ...thresholdKey,
      isLegacy: this.#isLegacy,
      publicKey: fromHex(thresholdKey.publicKey),
    });
  }

  /** Reads the part of a file that holds the signature; `undefined` if the file is too large to be a signature file. */
  async #readSignature(
    signaturePath: string,
    { digest, size }: Extract<Leaf, { kind: "file" }>,
    form: KeyRule["rule"]["form"],
  ): Promise<Uint8Array | undefined> {
    const { blobs } = this.#deps.store;
    const hasText = form === "note" || /(^|\/)InRelease$/.test(signaturePath);
    const bytesMax = form === "nix" ? narinfoBytesMax : signatureBytesMax;
    // The signature file of a checksum list ends with that list.
    const listBytesMax = form === "signify" && !this.#isLegacy ? limits.signedBytesMax : 0;
    if (size <= bytesMax + listBytesMax) return blobs.read(digest);
    if (!hasText) return undefined;
    const chunks: Uint8Array[] = [];
    for await (const chunk of blobs.stream(digest, size - bytesMax, size)) chunks.push(chunk);
    return Buffer.concat(chunks);
  }
}
