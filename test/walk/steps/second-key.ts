import { isCalm, type World } from "../world.ts";

/** Has the writers create a key, also while one of them lies. Returns false if they cannot now. */
export async function createKey(world: World, name: string): Promise<boolean> {
  const { model, observer } = world;
  const create = ["key", "create", name, ...world.signing()];
  if (isCalm(model)) await world.type(...create);
  else if (model.protocol >= 2) await world.type(...create, "--allow-absent");
  else {
    // Version 1 waits ten minutes for a writer that lies or was convicted.
    if (observer?.liar === undefined || observer.isLiarConvicted) return false;
    observer.liar.tellTruth();
    await world.type(...create);
  }
  return true;
}

/**
 * Creates the key `second`, unless it exists. It signs the other formats, which `joint` cannot combine with signify, and
 * is lost and revoked together with `joint`. Returns false if the writers cannot create it now.
 */
export async function ensureSecondKey(world: World): Promise<boolean> {
  world.model.hasSecondKey ||= await createKey(world, "second");
  return world.model.hasSecondKey;
}
