import { join } from "node:path";
import { loadBlockKeys } from "../../../src/app/host/committee/index.ts";
import { encodeEvidence } from "../../../src/core/accountability/index.ts";
import { defined, type Prng } from "../../../src/core/base/index.ts";
import { configurationDigest } from "../../../src/core/committee/index.ts";
import { signShareMessage } from "../../../src/core/mirror/embargo/share-message.ts";
import {
  encodeThresholdMessage,
  isKind,
  readThresholdMessage,
  signThresholdMessage,
} from "../../../src/core/mirror/threshold/messages.ts";
import { loadKeyFile } from "../../../src/io/files/index.ts";
import { forgedBlame } from "../../support/mirror/forged-proofs.ts";
import type { FormerWriter } from "../model.ts";
import type { Operation } from "../operation.ts";
import type { Transcript } from "../transcript.ts";
import type { World } from "../world.ts";
import { drawClaims, entrances, send } from "./lying-publisher.ts";
import { falseProof } from "./share-lies.ts";

/** Copies the keys of a writer before it leaves and erases them. */
export async function copyKeysOf(world: World, name: string): Promise<FormerWriter | undefined> {
  const directory = join(world.host(name).home, "config", "keys");
  const network = await world.newestNetwork();
  const index = 1 + network.writers.findIndex((writer) => writer.name === name);
  const [writer, keys] = [network.writers[index - 1], await loadBlockKeys(directory)];
  const blockKey = writer && keys.get(writer.blockKey);
  const nodeKey = await loadKeyFile(join(directory, "node.json"), "node");
  return blockKey && { network, index, nodeKey, blockKey };
}

type Message = readonly [route: string, bytes: Uint8Array];

/** Blames the dealings that it received, with any encoding of the secret. Each blame also goes as evidence. */
function blames(former: FormerWriter, transcript: Transcript, by: number): readonly Message[] {
  const { network, index, blockKey: key } = former;
  const to = configurationDigest(network.configuration);
  return transcript.keyMessages.flatMap((dealing): readonly Message[] => {
    if (!isKind(dealing, "deals") || dealing.body.to !== to) return [];
    const body = forgedBlame(dealing, { index, key, by });
    const claim = { ...dealing, epoch: network.epoch, index, body };
    const blame = signThresholdMessage(claim, key.signer, network.group);
    const message = readThresholdMessage(blame);
    if (!message.ok) return [];
    const about = encodeThresholdMessage(dealing);
    const evidence = encodeEvidence(network, { kind: "false-part", message: message.value, about });
    return [
      ["joint-keys", blame],
      ["evidence", evidence],
    ];
  });
}

/** Signs the newest messages of others as its own, also with a false proof. */
function imitations(former: FormerWriter, transcript: Transcript): readonly Message[] {
  const { network, index, blockKey } = former;
  const { epoch, group } = network;
  const aboutKeys = transcript.keyMessages.slice(-6).map((message): Message => {
    const own = { ...message, epoch, index };
    return ["joint-keys", signThresholdMessage(own, blockKey.signer, group)];
  });
  const aboutEmbargoes = transcript.shareMessages
    .slice(-4)
    .flatMap((message) => [message, falseProof(message, transcript) ?? message])
    .map((message): Message => {
      const own = { ...message, epoch, index };
      return ["shares", signShareMessage(own, blockKey.signer, group)];
    });
  return [...aboutKeys, ...aboutEmbargoes];
}

async function lie(world: World, random: Prng): Promise<void> {
  const { model, observer, pool } = world;
  const former = defined(model.former, "a former writer");
  const api = (): string => `${pool.pick(world.honestHosts).url}/.smalti/v1`;
  model.culprits.add(former.nodeKey.publicKey);
  world.typed.push(`# writer ${former.index} of epoch ${former.network.epoch} signs lies`);
  if (observer !== undefined) {
    const { transcript } = observer;
    const messages = [
      ...blames(former, transcript, random.below(8)),
      ...imitations(former, transcript),
    ];
    model.hasFormerComplained ||= messages.some(([route, bytes]) => {
      const message = route === "joint-keys" ? readThresholdMessage(bytes) : undefined;
      return message?.ok === true && message.value.body.kind === "complains";
    });
    for (const [route, bytes] of messages) await send(`${api()}/${route}`, [bytes]);
  }
  // Its keys give it no right to publish.
  const tree = pool.tree("lie");
  const { signer } = pool.pick([former.nodeKey, former.blockKey]);
  const claims = drawClaims(world, { signer, tree, text: pool.anyText(tree) }, random);
  for (const entrance of Object.values(entrances)) await entrance(claims, api(), world);
}

/** What a writer can do with the keys that it should have erased. */
export const formerWriters = {
  "a former writer lies": { weight: 6, when: ({ former }) => former !== undefined, run: lie },
} as const satisfies Record<string, Operation>;
