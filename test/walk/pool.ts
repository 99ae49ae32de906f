import { type Digest, defined, Prng } from "../../src/core/base/index.ts";
import { sha256 } from "../../src/core/crypto/index.ts";
import { type Model, type Publisher, trees } from "./model.ts";
import { wasTakenDown } from "./notices.ts";
import { mayPublishAlone } from "./rights.ts";

/** What can happen to one tree. Accidents and changes of the committee happen to all of them. */
export const features = [
  "publish",
  "edit",
  "packages",
  "stage",
  "delta",
  "grant",
  "builders",
  "embargo",
  "signing",
  "takedown",
  "retention",
  "waiting period",
  "import",
  "serve",
  "get",
  "export",
  "light",
  "link",
  "plain copy",
  "bucket",
  "log witness",
  "lie",
] as const;

export type Feature = (typeof features)[number];

/** Every two different features of a list, in the order of {@link features}. */
export function pairsOf(met: Iterable<Feature>): readonly string[] {
  const sorted = features.filter(Set.prototype.has, new Set(met));
  return sorted.flatMap((first, i) => sorted.slice(i + 1).map((second) => `${first} + ${second}`));
}

/** Hosts store and send each of these in another way. */
const sizes = { small: 30, medium: 20_000, large: 300_000 } as const;
type Size = keyof typeof sizes;

/** Texts of each size that steps draw from. */
const textsPerSize = 2;

export const digestOf = (text: string): Digest => sha256(Buffer.from(text));

/** The beginning of a text of the pool. No other text contains it. */
export const markerOf = (text: string): string => text.slice(0, text.indexOf(">") + 1);

/**
 * The few trees, publishers and texts that all steps share, so that features meet. It has a generator of its own, and
 * so does not change what else a step draws.
 */
export class Pool {
  readonly publishers: readonly Publisher[];
  /** The publisher of the genesis, who may write everything. */
  readonly operator: Publisher;
  readonly #model: Model;
  /** Text → the trees to which somebody has offered it. */
  readonly #texts = new Map<string, Set<string>>();
  readonly #features = new Map(trees.map((tree) => [tree, new Set<Feature>()]));
  #random = new Prng(0);
  hasOneTree = false;

  constructor(model: Model, [operator, ...publishers]: readonly [Publisher, ...Publisher[]]) {
    this.#model = model;
    this.operator = operator;
    this.publishers = publishers;
    model.rights.set(operator, { trees, group: [operator], needs: 1 });
  }

  /** The pairs of features that have met on a tree. */
  get pairs(): readonly string[] {
    return [...new Set([...this.#features.values()].flatMap(pairsOf))];
  }

  beginStep(seed: number): void {
    this.#random = new Prng(seed);
  }

  pick<T>(items: readonly T[]): T {
    return defined(items[this.#random.below(items.length || 1)], "something to draw");
  }

  tree(feature: Feature, among: readonly string[] = trees): string {
    return this.use(feature, this.pick(this.hasOneTree ? among.slice(0, 1) : among));
  }

  use(feature: Feature, tree: string): string {
    this.#features.get(tree)?.add(feature);
    return tree;
  }

  /** A publisher whose updates of a tree need no approval. */
  publisher(tree: string): Publisher {
    const all = [this.operator, ...this.publishers];
    return this.pick(all.filter((one) => mayPublishAlone(this.#model, one, tree)));
  }

  /** The same, as the option of a command. */
  key(tree: string): readonly string[] {
    return ["--key", this.publisher(tree).file];
  }

  /** A text that was never taken down in a tree. Other trees may have it, or a notice for it. */
  text(tree: string, size: Size = this.#anySize(), other?: string): string {
    const usable = [...this.#texts.keys()].filter(
      (text) =>
        text.length === sizes[size] && text !== other && !wasTakenDown(this.#model, tree, text),
    );
    if (usable.length < textsPerSize) return this.newText(tree, size);
    return this.offer(tree, this.pick(usable.slice(-textsPerSize)));
  }

  /** Any text, also one that is or was taken down. */
  anyText(tree: string): string {
    const { notices } = this.#model;
    const isNoticed = notices.length > 0 && this.#random.below(2) === 0;
    return isNoticed ? this.offer(tree, this.pick(notices.slice(-2)).text) : this.text(tree);
  }

  /** A text that no host has seen. It then joins the pool. */
  newText(tree: string, size: Size = this.#anySize()): string {
    const text = `<text ${this.#texts.size}>`.padEnd(sizes[size], " of the pool");
    this.#texts.set(text, new Set([tree]));
    return text;
  }

  /** Records that a tree may get a text. */
  offer(tree: string, text: string): string {
    this.#texts.get(text)?.add(tree);
    return text;
  }

  /** The trees to which a text was offered; none if it is not of the pool. */
  treesOf(text: string): readonly string[] {
    return [...(this.#texts.get(text) ?? [])];
  }

  #anySize(): Size {
    return this.pick(["small", "small", "medium", "large"] as const);
  }
}
