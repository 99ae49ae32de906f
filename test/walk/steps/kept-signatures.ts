import assert from "node:assert/strict";
import { readSignatureFile } from "../../../src/app/shared/signatures/index.ts";
import { signRelease } from "../../../src/app/shared/signatures/release-signatures.ts";
import type { Prng } from "../../../src/core/base/index.ts";
import { addFiles, recordFiles } from "../publishing.ts";
import type { World } from "../world.ts";

/** A publisher's `InRelease`. Its scalars are false, which the writers cannot know. */
async function ownSignature(text: string, timeS: number): Promise<string> {
  const file = { path: "Release", text: async () => Buffer.from(text), hash: () => assert.fail() };
  const steps = signRelease(file, {
    name: "own",
    publicKey: new Uint8Array(32),
    createdS: 0,
    timeS,
  });
  await steps.next();
  const step = await steps.next(Array<Uint8Array>(2).fill(new Uint8Array(64).fill(1)));
  assert.ok(step.done);
  return Buffer.from(step.value.get("InRelease") ?? "").toString();
}

/** A publisher signs a `Release` itself, signs it again, and then offers the signature of another text. */
export async function keepSignature(world: World, random: Prng): Promise<void> {
  const tree = world.pool.tree("signing");
  const pattern = `${tree}/twice/Release`;
  const rule = ["key", "sign", "joint", pattern, "--keep-signatures", ...world.signing()];
  if (world.model.protocol < 4) return assert.rejects(world.type(...rule), /BAD_GRANT/);
  await world.type(...rule);
  const text = `Origin: ${random.next()}\n`;
  const publish = (own: string): Promise<unknown> =>
    addFiles(world, {
      tree,
      files: new Map([
        ["twice/Release", text],
        ["twice/InRelease", own],
      ]),
    });
  for (const timeS of [1, 2]) {
    const own = await ownSignature(text, timeS);
    await publish(own);
    const [kept, both] = [own, await world.type("cat", `${tree}/twice/InRelease`)].map(
      (file) => readSignatureFile(Buffer.from(file))?.signatures,
    );
    assert.equal(both?.length, 2);
    assert.deepEqual(both.slice(0, 1), kept);
  }
  await assert.rejects(publish(await ownSignature("Origin: other\n", 3)), /not a signature of/);
  const generated = new Map([
    ["twice/InRelease", text],
    ["twice/Release.gpg", await world.type("cat", `${pattern}.gpg`)],
  ]);
  recordFiles(world, tree, generated);
}
