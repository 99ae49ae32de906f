import assert from "node:assert/strict";
import type { UnapprovedRow } from "../../../src/app/shared/api/index.ts";
import type { Prng } from "../../../src/core/base/index.ts";
import { isCalm, type Model, type Offer, type Publisher, trees } from "../model.ts";
import { noticeFor } from "../notices.ts";
import type { Operation } from "../operation.ts";
import { recordFiles } from "../publishing.ts";
import { addOffer, mayPublishAlone, mayWrite, reviewOffers } from "../rights.ts";
import { getJson } from "../settled.ts";
import type { World } from "../world.ts";
import { grant, mayGrant } from "./grants.ts";

/** How long somebody waits for a command that may wait for others, milliseconds. */
const patienceMs = 40_000;

/** A path that no other offer has. Signing rules cover every second one. */
export function newPath({ model }: World): string {
  const { length } = model.offers;
  return `offer-${length}${length % 2 === 0 ? ".rel" : ""}`;
}

/** Publishes the files of an offer. Returns why that failed, if it did. */
async function submit(
  world: World,
  { offer, publisher }: { readonly offer: Offer; readonly publisher: Publisher },
  ...flags: readonly string[]
): Promise<string | undefined> {
  offer.submitters.add(publisher);
  reviewOffers(world.model);
  const command = ["publish", await world.tree(offer.files), offer.tree, "--key", publisher.file];
  const failure = await world.breakOff(patienceMs, ...command, ...flags);
  offer.isWaiting =
    failure !== undefined && (offer.isWaiting || failure.includes("APPROVAL_NEEDED"));
  if (failure !== undefined) return failure;
  assert.ok(offer.mayAppear, "an update that lacks signatures is not acknowledged");
  recordFiles(world, offer.tree, offer.files);
  return undefined;
}

/** A wrong builder goes first, and then the two honest ones start together. */
async function release(world: World): Promise<void> {
  const { pool, model } = world;
  const [tree, path] = [pool.tree("builders"), newPath(world)];
  const [wrong, ...honest] = pool.publishers as readonly [Publisher, Publisher, Publisher];
  await grant(world, { group: pool.publishers, trees: [tree], needs: 2 });
  const text = pool.text(tree, "small");
  const build = (publisher: Publisher, content: string): Offer =>
    addOffer(model, publisher, { tree, files: new Map([[path, content]]) });
  const [offer, other] = [build(honest[0], text), build(wrong, pool.text(tree, "small", text))];
  assert.match(`${await submit(world, { offer: other, publisher: wrong })}`, /APPROVAL_NEEDED/);
  assert.match(`${await submit(world, { offer, publisher: honest[0] })}`, /BUILD_DIFFERS/);
  const failures = await Promise.all(
    honest.map((publisher) => submit(world, { offer, publisher }, "--propose")),
  );
  for (const failure of failures)
    if (failure !== undefined) assert.match(failure, /APPROVAL_NEEDED/);
  recordFiles(world, tree, offer.files);
  assert.equal(await world.type("cat", `${tree}/${path}`), text);
}

/** Any publisher offers any text, mostly to a tree that it may write. Only the model's reasons can refuse that. */
async function propose(world: World, random: Prng): Promise<void> {
  const { pool, model } = world;
  const granted = pool.publishers.filter((one) => model.rights.has(one));
  const publisher = pool.pick([...granted, ...granted, pool.pick(pool.publishers)]);
  const own = model.rights.get(publisher)?.trees ?? trees;
  const tree = pool.tree("builders", random.below(8) === 0 ? trees : own);
  const text = pool.anyText(tree);
  const offer = addOffer(model, publisher, { tree, files: new Map([[newPath(world), text]]) });
  const failure = await submit(world, { offer, publisher });
  const isTakenDown = noticeFor(model, tree, text) !== undefined;
  if (failure === undefined) return assert.ok(!isTakenDown, "taken-down content is refused");
  const reasons = [
    ...(mayPublishAlone(model, publisher, tree) ? [] : ["NOT_PERMITTED"]),
    ...(mayWrite(model, publisher, tree) && !offer.mayAppear ? ["APPROVAL_NEEDED"] : []),
    ...(isTakenDown ? ["TAKEN_DOWN"] : []),
  ];
  assert.ok(
    reasons.some((code) => failure.includes(code)),
    failure,
  );
}

const unapproved = ({ offers }: Model): readonly Offer[] =>
  offers.filter(({ isWaiting, mayAppear }) => isWaiting && !mayAppear);

/** Any publisher builds the same as another one, or approves a tree's pending updates unseen. */
async function approve(world: World, random: Prng): Promise<void> {
  const { pool, model } = world;
  const offer = pool.pick(unapproved(model));
  const others = pool.publishers.filter((one) => !offer.submitters.has(one));
  const publisher = pool.pick(others.length > 0 ? others : pool.publishers);
  const tree = pool.use("builders", offer.tree);
  if (random.below(3) === 0) return void (await submit(world, { offer, publisher }));
  for (const one of model.offers) if (one.tree === tree) one.approvers.add(publisher);
  reviewOffers(model);
  const { pending } = await getJson<{ pending: readonly UnapprovedRow[] }>(
    world.honest[0],
    `v1/pending?tree=${tree}`,
  );
  for (const { id } of pending.slice(-3))
    await world.breakOff(patienceMs, "publisher", "approve", id, "--key", publisher.file);
}

/** Releases that need several builders. */
export const builders = {
  "two builders agree, and a third does not": {
    weight: 1,
    when: (model) => isCalm(model) && model.protocol >= 5 && mayGrant(model),
    run: release,
  },
  "a publisher offers a file": { weight: 8, run: propose },
  "another publisher approves": {
    weight: 8,
    when: (model) => unapproved(model).length > 0,
    run: approve,
  },
} as const satisfies Record<string, Operation>;
