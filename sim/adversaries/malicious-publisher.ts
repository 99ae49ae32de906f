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
import { maliciousPublisherRights } from "../consensus/plan.ts";
import type { SimWriter } from "../consensus/sim-writer.ts";
import type { World } from "../consensus/world.ts";
import type { HostInfo } from "../consensus/world-context.ts";

type Finished = Extract<MirrorEvent, { type: "finished" }>;
type Outcome = Finished["outcome"];

/** One abuse of the right to publish: the update to submit, the content to provide, and the allowed outcomes. */
interface Attack {
  readonly tree?: string;
  readonly signer?: string;
  readonly changes: (count: number) => readonly Change[];
  /** Bytes by which the update overstates the length of its change list. */
  readonly extraBytes?: number;
  /** How much of the content the receiving writer gets; all by default. */
  readonly uploads?: "all" | "list" | "nothing";
  /** Submits the same update to all writers instead of one. */
  readonly isSentToAll?: boolean;
  readonly outcomes: readonly Outcome[];
}

const content = Buffer.from("of mallory");
const leaf = {
  kind: "file",
  digest: sha256(content),
  size: content.length,
  executable: false,
} as const;
const absentFile = {
  kind: "file",
  digest: sha256(Buffer.from("nobody has it")),
  size: 13,
} as const;
const deepPath = Array<string>(110).fill("d").join("/");

function put(path: string): Change {
  return { path, leaf, expect: "anything" };
}

/** Outcomes of an update that is not executed, which most attacks allow. */
const unexecuted = ["busy", "expired", "over-quota"] as const;

const attacks: Readonly<Record<string, Attack>> = {
  "a list that nobody has": {
    changes: (count) => [put(`lost ${count}`)],
    uploads: "nothing",
    outcomes: unexecuted,
  },
  "content that nobody has": {
    changes: () => [{ ...put("a"), leaf: { ...absentFile, executable: false } }],
    uploads: "list",
    outcomes: unexecuted,
  },
  "many deep paths": {
    changes: () => Array.from({ length: 300 }, (_, i) => put(`${i + 100}/${deepPath}`)),
    outcomes: ["malformed", ...unexecuted],
  },
  "a false length": {
    changes: () => [put("a")],
    extraBytes: 7,
    outcomes: ["malformed", ...unexecuted],
  },
  "one list in many updates": {
    changes: () => [put("same")],
    outcomes: ["published", ...unexecuted],
  },
  "what another one sent": {
    changes: (count) => [put(`again ${count}`)],
    isSentToAll: true,
    outcomes: ["published", ...unexecuted],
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

export const publisherAttacks = Object.keys(attacks);

/** A malicious publisher with rights to one tree. Its updates try to waste the resources of the hosts. */
export class MaliciousPublisher {
  readonly #world: World;
  readonly #random: Prng;
  readonly #expected = new Map<
    Digest,
    { readonly attack: string; readonly outcomes: readonly Outcome[] }
  >();
  #count = 0;

  constructor(world: World, random: Prng) {
    this.#world = world;
    this.#random = random;
  }

  start(everyMs: number, untilMs: number): void {
    this.#world.scheduler.after(everyMs * (0.2 + this.#random.below(1600) / 1000), () => {
      if (this.#world.scheduler.nowMs > untilMs) return;
      void this.#attack();
      this.start(everyMs, untilMs);
    });
  }

  async #attack(): Promise<void> {
    const name = publisherAttacks[this.#random.below(publisherAttacks.length)] ?? "";
    const attack = attacks[name];
    const available = this.#world.writers.filter((writer) => writer.acceptsRequests);
    if (attack === undefined || available.length === 0) return;
    const { update, bytes } = this.#sign(attack);
    const target = available[this.#random.below(available.length)];
    if (target === undefined) return;
    this.#expected.set(update.id, { attack: name, outcomes: attack.outcomes });
    await this.#upload(target, { digest: update.record.changes.digest, bytes }, attack);
    // Bypasses the writer's admission checks, as a Byzantine writer would.
    for (const writer of attack.isSentToAll === true ? available : [target])
      writer.submitUpdate(update);
    this.#world.countMisbehaviour(`publisher: ${name}`);
  }

  #sign(attack: Attack): { readonly update: SignedUpdate; readonly bytes: Uint8Array } {
    const { signatures, network, plan } = this.#world;
    const signer: Signer = signatures.signer(attack.signer ?? "mallory");
    const tree = attack.tree ?? maliciousPublisherRights.tree;
    const bytes = encodeChanges({ tree, baseHeight: 0, changes: attack.changes(this.#count) });
    const record = {
      group: network.group,
      publisher: signer.publicKey,
      tree,
      changes: { digest: changesDigest(bytes), bytes: bytes.length + (attack.extraBytes ?? 0) },
      nonce: sha256(Buffer.from(`mallory ${this.#count++} ${plan.seed}`)).slice(0, 32),
    };
    return { update: signUpdate(record, signer), bytes };
  }

  async #upload(
    target: SimWriter,
    list: { readonly digest: Digest; readonly bytes: Uint8Array },
    { uploads = "all" }: Attack,
  ): Promise<void> {
    if (uploads !== "nothing") await target.blobs.putSmall([list]);
    if (uploads === "all") await target.blobs.putSmall([{ digest: leaf.digest, bytes: content }]);
  }

  /** I15: an update may only end in an outcome that its attack allows. */
  onFinished(host: HostInfo, { id, outcome }: Finished): void {
    const expected = this.#expected.get(id);
    if (expected === undefined || !host.isHonest) return;
    this.#world.sometimes(`mallory's update is ${outcome}`);
    if (!expected.outcomes.includes(outcome))
      this.#world.check.fail(
        "I15",
        `the malicious update "${expected.attack}" ended as ${outcome}`,
      );
  }
}
