import assert from "node:assert/strict";
import { join } from "node:path";
import type { EvidenceRow } from "../../src/app/shared/api/index.ts";
import { filesContaining } from "../support/storage/grep.ts";
import { filesOf, noticeFor } from "./notices.ts";
import { digestOf, markerOf } from "./pool.ts";
import { eventually, getJson } from "./settled.ts";
import { statusOf, type WalkHost, type World } from "./world.ts";

/** Rules that no combination of steps may break. */

/** No host convicts an honest one, or excludes it from a key or an embargo. */
export async function assertNobodyFramed(world: World): Promise<void> {
  const { model, net, observer } = world;
  // A liar that was replaced is known by its key only.
  const liars = net.trust.network.writers.filter(({ name }) => model.liars.has(name));
  const culprits = new Set([...liars.map(({ nodeKey }) => nodeKey), ...model.culprits]);
  for (const url of world.servers) {
    type Opinions = { readonly convicted: readonly { readonly key: string }[] };
    const { convicted } = await getJson<Opinions>(url, "opinions.json");
    const honest = convicted.filter(({ key }) => !culprits.has(key));
    assert.deepEqual(honest, [], "no honest host is convicted");
  }
  const excluded = [...(observer?.keyOffenders ?? [])].filter((key) => !culprits.has(key));
  assert.deepEqual(excluded, [], "no honest writer is excluded from a secret");
}

/** How much older than its message the order time may be (`dag.md`, "Order time"), milliseconds. */
const backdatingMs = 180_000;

/** No message of a step that began at this time took effect at an earlier order time. */
export function assertNotBackdated({ model, observer }: World, startedMs: number): void {
  const earlyMs = startedMs - (observer?.takeEarliestOrderTime() ?? startedMs);
  assert.ok(
    earlyMs <= backdatingMs || model.protocol < 5,
    `a message is dated ${earlyMs / 1000} s before its submission`,
  );
}

async function proofsWithFiles({ honest }: World): Promise<readonly string[]> {
  const { evidence } = await getJson<{ evidence: readonly EvidenceRow[] }>(honest[0], "evidence");
  return evidence.flatMap(({ id, kind }) =>
    kind === "false-possession" ? `/.smalti/evidence/${id}` : [],
  );
}

/** A host that has executed a notice serves the content at no path in its scope, and nowhere if it has no scope. */
export async function assertWithheld(world: World): Promise<void> {
  const { model } = world;
  const byPath = filesOf(model).flatMap(({ tree, path, text }) => {
    const notice = noticeFor(model, tree, text);
    return notice === undefined ? [] : { ...notice, target: `/${tree}/${path}` };
  });
  const bans = model.notices.filter(({ trees, isLifted }) => trees === undefined && !isLifted);
  const proofs = bans.length > 0 ? await proofsWithFiles(world) : [];
  const byHash = bans.flatMap((notice) =>
    [`/.smalti/blob/sha256/${digestOf(notice.text)}`, ...proofs].map((target) => ({
      ...notice,
      target,
    })),
  );
  for (const { name, url } of byPath.length + byHash.length > 0 ? world.honestHosts : []) {
    const height = (await statusOf(url))?.height ?? 0;
    for (const { number, target, text } of [...byPath, ...byHash]) {
      if (height < number) continue;
      const body = await (await fetch(url + target)).text();
      assert.ok(!body.includes(text), `${name} serves ${target} in spite of notice ${number}`);
    }
  }
}

/** After a collection, a host has no byte of a text that is taken down in all trees to which it was offered. */
export async function assertErased(
  { model, pool, bucket, observer }: World,
  { name, home }: WalkHost,
): Promise<void> {
  // The order keeps the file in a proof.
  const stored = (observer?.hasOrderedFile ?? model.liars.size > 0) ? "blobs" : "";
  const texts = new Set(model.notices.map(({ text }) => text));
  for (const text of texts) {
    if (pool.treesOf(text).some((tree) => noticeFor(model, tree, text) === undefined)) continue;
    const marker = markerOf(text);
    const found = await filesContaining(join(home, "data", stored), marker);
    assert.deepEqual(found, [], `${name} has erased ${marker}`);
    const prefix = model.inBucket.get(name);
    await eventually(async () => {
      for (const [object, bytes] of prefix === undefined ? [] : bucket.objects)
        assert.ok(!object.startsWith(`${prefix}/`) || !bytes.includes(marker), object);
    });
  }
}
