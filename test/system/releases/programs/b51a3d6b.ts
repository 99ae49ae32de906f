/** As `dfc8607.ts`, written against release b51a3d6b. */
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import {
  Appender,
  Ed25519Verifier,
  formatLink,
  loadGenesis,
  loadKeyFile,
  openLink,
  parseLogWitnessPolicy,
  publishFile,
  publishStream,
  readLink,
} from "smalti";
import { genesisOf, lookUpVerified } from "smalti/client";

const [genesisFile = "", writer = "", , keyFile = "", from = ""] = process.argv.slice(2);
const tree = "from-b51a3d6b";

const trust = { network: await loadGenesis(genesisFile), verifier: new Ed25519Verifier() };
const { signer } = await loadKeyFile(keyFile, "publisher");
const publish = () => publishFile(join(from, "a.txt"), `${tree}/`, { trust, signer });
const published = await publish();
const isUnchanged = (await publish()) === undefined;

const identity = trust.network.group;
const link = formatLink({ mirror: writer, identity, target: `${tree}/a.txt` });
const { client, head, path } = await openLink(link);
const leaf = (await client.leaves(head, tree)).get(path);
const streamed = await publishStream({
  trust,
  signer,
  writers: [writer],
  tree,
  baseHeight: head.height,
  changes: [{ path: "b.txt", expect: "absent", leaf }],
});
const { height } = streamed.verified;
const copy = await readLink(
  formatLink({ mirror: writer, identity, target: `${tree}/b.txt`, height }),
);

const page = genesisOf(await readFile(genesisFile, "utf8"));
const lookedUp = await lookUpVerified(page, writer, `${tree}/b.txt`);

const appender = new Appender({ writers: [writer], group: identity, signer, pipelined: true });
const placed = await Promise.all(
  ["one", "two"].map((text) => appender.append([Buffer.from(text)])),
);
const [first = 0, second = 0] = placed.map(([message]) => message?.index);

const found = {
  outcomes: [published?.verified.outcome, streamed.verified.outcome],
  isUnchanged,
  path,
  copy: copy.toString(),
  isLookedUp: lookedUp.ok,
  isInOrder: second === first + 1,
  quorum: parseLogWitnessPolicy("quorum none").quorum,
};
process.stdout.write(`${JSON.stringify(found)}\n`);
