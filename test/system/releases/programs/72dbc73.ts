/** As `dfc8607.ts`, written against release 72dbc73. */
import { readFile } from "node:fs/promises";
import {
  Appender,
  Ed25519Verifier,
  type Genesis,
  loadGenesis,
  loadKeyFile,
  MarkFile,
  MirrorClient,
  type Network,
  registersOf,
  type Trust,
  tailMessages,
} from "smalti";
import { checkFile, followEpochs, genesisOf } from "smalti/client";

const [genesisFile = "", writer = "", reader = "", keyFile = "", , marks = ""] =
  process.argv.slice(2);

const trust: Trust = { network: await loadGenesis(genesisFile), verifier: new Ed25519Verifier() };
const { network } = trust;
const client = new MirrorClient({
  trust,
  servers: [reader, writer],
  marks: new MarkFile(marks, network.group),
  maxAgeS: 3600,
});
const head = await client.newestHead();
const height = await client.heightAt(head.tsMs, head);
await client.fetchPathNodes("manual/a.txt", head);
const leaf = (await client.leaves(head, "manual")).get("a.txt");
const proof = await client.proof("manual/a.txt", head.height);

const { signer } = await loadKeyFile(keyFile);
const registers = registersOf(trust);
await registers.write("program", Buffer.from("value"), signer);
const { record } = await registers.read("program");

const appender = new Appender({ writers: [writer], group: network.group, signer });
const [placed] = await appender.append([Buffer.from("once")]);
const messages: string[] = [];
for await (const { bytes } of tailMessages(writer, placed?.index ?? 0)) {
  messages.push(Buffer.from(bytes).toString());
  break;
}

let page: Network = genesisOf(await readFile(genesisFile, "utf8"));
page = await followEpochs(page, writer);
const url = `/@${head.height}/manual/a.txt`;
const bytes = await client.small(leaf?.kind === "file" ? leaf.digest : head.state, url);
const genesis: Genesis = { ...network.genesis, name: "copy" };

const found = {
  isNewest: height === head.height,
  leaf: leaf?.kind,
  checked: checkFile(page, proof, { path: "manual/a.txt", bytes }).ok,
  register: Buffer.from(record?.value ?? []).toString(),
  messages,
  network: [network.faults.n, network.consensus.configured.algorithm.name, genesis.faults.f],
};
process.stdout.write(`${JSON.stringify(found)}\n`);
