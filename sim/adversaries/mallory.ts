import type { Digest, Prng } from "../../src/core/base/index.ts";
import { type Signer, sha256 } from "../../src/core/crypto/index.ts";
import {
  type Change,
  changesDigest,
  encodeChanges,
  type MirrorEvent,
  type SignedUpdate,
  signUpdate,
} from "../../src/core/mirror/index.ts";
import type { SimWriter } from "../consensus/host.ts";
import { malloryRights } from "../consensus/plan.ts";
import type { Named } from "../consensus/realm.ts";
import type { World } from "../consensus/world.ts";

type Finished = Extract<MirrorEvent, { type: "finished" }>;
type Outcome = Finished["outcome"];

/** One abuse of the right to publish: what to order, which content to provide, and the outcomes that are allowed. */
interface Trick {
  readonly tree?: string;
  readonly signer?: string;
  readonly changes: (count: number) => readonly Change[];
  /** Bytes by which the record overstates the length of the list. */
  readonly more?: number;
  /** What the writer that takes the update gets of its content; all by default. */
  readonly isKept?: "all" | "list" | "nothing";
  /** Gives the same update to all writers instead of one. */
  readonly isResharing?: boolean;
  readonly outcomes: readonly Outcome[];
}

const content = Buffer.from("of mallory");
const leaf = {
  kind: "file",
  digest: sha256(content),
  size: content.length,
  executable: false,
} as const;
const absent = { kind: "file", digest: sha256(Buffer.from("nobody has it")), size: 13 } as const;
const deep = Array<string>(110).fill("d").join("/");

function put(path: string): Change {
  return { path, leaf, expect: "anything" };
}

const open = ["busy", "expired", "over-quota"] as const;

const tricks: Readonly<Record<string, Trick>> = {
  "a list that nobody has": {
    changes: (count) => [put(`lost ${count}`)],
    isKept: "nothing",
    outcomes: open,
  },
  "content that nobody has": {
    changes: () => [{ ...put("a"), leaf: { ...absent, executable: false } }],
    isKept: "list",
    outcomes: open,
  },
  "many deep paths": {
    changes: () => Array.from({ length: 300 }, (_, i) => put(`${i + 100}/${deep}`)),
    outcomes: ["malformed", ...open],
  },
  "a false length": { changes: () => [put("a")], more: 7, outcomes: ["malformed", ...open] },
  "one list in many updates": {
    changes: () => [put("same")],
    outcomes: ["published", ...open],
  },
  "what another one sent": {
    changes: (count) => [put(`again ${count}`)],
    isResharing: true,
    outcomes: ["published", ...open],
  },
  "a tree of others": {
    tree: "alpha",
    changes: () => [put("a")],
    outcomes: ["not-permitted", "over-quota"],
  },
  "a key of nobody": {
    signer: "nobody",
    changes: () => [put("a")],
    outcomes: ["not-permitted"],
  },
};

export const malloryTricks = Object.keys(tricks);

/** A hostile publisher with rights to one tree. Its updates try to cost the others something. */
export class Mallory {
  readonly #world: World;
  readonly #random: Prng;
  readonly #expected = new Map<
    Digest,
    { readonly trick: string; readonly outcomes: readonly Outcome[] }
  >();
  #count = 0;

  constructor(world: World, random: Prng) {
    this.#world = world;
    this.#random = random;
  }

  start(everyMs: number, untilMs: number): void {
    this.#world.scheduler.after(everyMs * (0.2 + this.#random.below(1600) / 1000), () => {
      if (this.#world.scheduler.nowMs > untilMs) return;
      void this.#act();
      this.start(everyMs, untilMs);
    });
  }

  async #act(): Promise<void> {
    const name = malloryTricks[this.#random.below(malloryTricks.length)] ?? "";
    const trick = tricks[name];
    const takers = this.#world.writers.filter((writer) => writer.takes);
    if (trick === undefined || takers.length === 0) return;
    const { update, bytes } = this.#sign(trick);
    const via = takers[this.#random.below(takers.length)];
    if (via === undefined) return;
    this.#expected.set(update.id, { trick: name, outcomes: trick.outcomes });
    await this.#keep(via, { digest: update.record.changes.digest, bytes }, trick);
    // Bypasses the checks of a writer's desk, as a cheating writer would.
    for (const taker of trick.isResharing === true ? takers : [via]) taker.order(update);
    this.#world.misdeed(`publisher: ${name}`);
  }

  #sign(trick: Trick): { readonly update: SignedUpdate; readonly bytes: Uint8Array } {
    const { signatures, network, plan } = this.#world;
    const signer: Signer = signatures.signer(trick.signer ?? "mallory");
    const tree = trick.tree ?? malloryRights.tree;
    const bytes = encodeChanges({ tree, baseHeight: 0, changes: trick.changes(this.#count) });
    const record = {
      group: network.group,
      publisher: signer.publicKey,
      tree,
      changes: { digest: changesDigest(bytes), bytes: bytes.length + (trick.more ?? 0) },
      nonce: sha256(Buffer.from(`mallory ${this.#count++} ${plan.seed}`)).slice(0, 32),
    };
    return { update: signUpdate(record, signer), bytes };
  }

  async #keep(
    via: SimWriter,
    list: { readonly digest: Digest; readonly bytes: Uint8Array },
    { isKept = "all" }: Trick,
  ): Promise<void> {
    if (isKept !== "nothing") await via.blobs.putSmall([list]);
    if (isKept === "all") await via.blobs.putSmall([{ digest: leaf.digest, bytes: content }]);
  }

  /** I15: an update may only end in an outcome that its trick allows. */
  finished(host: Named, { id, outcome }: Finished): void {
    const expected = this.#expected.get(id);
    if (expected === undefined || !host.isHonest) return;
    this.#world.sometimes(`mallory's update is ${outcome}`);
    if (!expected.outcomes.includes(outcome))
      this.#world.check.fail("I15", `${expected.trick} of mallory became ${outcome}`);
  }
}
