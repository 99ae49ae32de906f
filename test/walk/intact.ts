import { type Model, mayLackPast } from "./model.ts";
import { filesOf } from "./notices.ts";
import { digestOf } from "./pool.ts";
import type { WalkHost, World } from "./world.ts";

/**
 * Whether a host may lack this content: hosts could erase it before its takedown was lifted, or it is an old version, of
 * which the host may have lost the only copy.
 */
function mayBeMissing(model: Model, name: string, digest: string): boolean {
  const isSame = (text: string): boolean => digestOf(text) === digest;
  if (model.mayCollect && model.notices.some(({ isLifted, text }) => isLifted && isSame(text)))
    return true;
  const keptByAll = [...filesOf(model), ...model.named.values()];
  return model.lostOldest.has(name) && !keptByAll.some(({ text }) => isSame(text));
}

/** Runs `fsck`, which may report only content that {@link mayBeMissing}. */
export async function assertIntact(world: World, { name, home }: WalkHost): Promise<void> {
  const { model } = world;
  if (mayLackPast(model, name)) return;
  await world.run(["fsck", "--home", home]).catch((error: unknown) => {
    if (model.files.size === 0 && String(error).includes("nothing to check")) return;
    const missing = String(error).match(/[0-9a-f]{64}(?=: its content is missing)/g) ?? [];
    const excused = missing.filter((digest) => mayBeMissing(model, name, digest));
    if (!String(error).includes(`: ${excused.length} problems remain`)) throw error;
  });
}
