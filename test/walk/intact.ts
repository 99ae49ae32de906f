import { mayLackPast } from "./model.ts";
import { digestOf } from "./pool.ts";
import type { WalkHost, World } from "./world.ts";

/** Runs `fsck`. It may miss only content that hosts could erase before its takedown was lifted. */
export async function assertIntact(world: World, { name, home }: WalkHost): Promise<void> {
  const { model } = world;
  if (mayLackPast(model, name)) return;
  await world.run(["fsck", "--home", home]).catch((error: unknown) => {
    if (model.files.size === 0 && String(error).includes("nothing to check")) return;
    const lifted = model.notices.filter(({ isLifted }) => isLifted && model.mayCollect);
    const erased = [...new Set(lifted.map(({ text }) => digestOf(text)))].filter((digest) =>
      String(error).includes(`${digest}: its content is missing`),
    );
    if (!String(error).includes(`: ${erased.length} problems remain`)) throw error;
  });
}
