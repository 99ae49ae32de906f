/**
 * Written against release dfc8607, with what its README and reference show of the library. It stays as it is: whoever
 * wrote such a program must be able to compile it (`npx tsc -b` does) and to run it (`releases.test.ts`).
 */
import { readFile } from "node:fs/promises";
import {
  appendMessages,
  ConfigError,
  Ed25519Verifier,
  exportTree,
  formatGenesis,
  loadGenesis,
  loadKeyFile,
  MirrorClient,
  type Network,
  parseGenesis,
  planPublish,
  publishChanges,
  scanDirectory,
  type Trust,
  tailMessages,
  verifyReceipt,
} from "smalti";
import { fetchVerified, genesisOf } from "smalti/client";

const [genesisFile = "", writer = "", reader = "", keyFile = "", from = "", to = ""] =
  process.argv.slice(2);
const tree = "from-dfc8607";

const network: Network = await loadGenesis(genesisFile);
const trust: Trust = { network, verifier: new Ed25519Verifier() };
const client = new MirrorClient({ trust, servers: [reader, writer] });

const before = await client.newestHead();
const local = await scanDirectory(from);
const differences = await client.differences(before, tree, local);
const plan = planPublish({ tree, baseHeight: before.height, differences, delete: false });
const { signer } = await loadKeyFile(keyFile, "publisher");
const published = await publishChanges({ trust, writers: [writer], signer, plan, local });
const receipt = verifyReceipt(trust, published.receipt);

const head = await client.head(published.verified.height);
const files = await client.leaves(head, tree);
await client.bringWay(`${tree}/a.txt`, head);
const entry = await client.entry(head, tree, "a.txt");
const exported = await exportTree(client, files, { directory: to });

const { index } = await appendMessages(writer, [Buffer.from("one"), Buffer.from("two")]);
const messages: string[] = [];
for await (const { bytes } of tailMessages(writer, index)) {
  messages.push(Buffer.from(bytes).toString());
  if (messages.length === 2) break;
}

const page = genesisOf(await readFile(genesisFile, "utf8"));
const fetched = await fetchVerified(page, writer, `${tree}/a.txt`);
const { rule, leadersPerRound, genesis } = network;
const copy = parseGenesis(formatGenesis({ ...genesis, name: "copy" }), "copy");

let refused = "";
try {
  parseGenesis("{}", "nothing");
} catch (error) {
  refused = error instanceof ConfigError ? error.code : String(error);
}

const found = {
  receipt: receipt.ok && receipt.value.outcome,
  files: [...files.keys()],
  entry: entry.kind,
  exported: exported.files,
  isNewest: (await client.heightAt(head.tsMs)) === head.height,
  messages,
  fetched: fetched.ok && Buffer.from(fetched.value.bytes).toString(),
  rule: [rule.name, rule.n, rule.f, rule.parentQuorum === network.quorum, leadersPerRound],
  page: [page.rule.name, page.leadersPerRound, genesis.rule.budget.n],
  isCopyAnother: copy.group !== network.group,
  refused,
};
process.stdout.write(`${JSON.stringify(found)}\n`);
