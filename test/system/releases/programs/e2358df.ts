/** As `dfc8607.ts`, written against release e2358df. */
import { readFile } from "node:fs/promises";
import { Appender, BroadcastReader, Ed25519Verifier, loadGenesis, loadKeyFile } from "smalti";
import { genesisForJudges, judgeEvidence } from "smalti/client";

const [genesisFile = "", writer = "", reader = "", keyFile = ""] = process.argv.slice(2);

const trust = { network: await loadGenesis(genesisFile), verifier: new Ed25519Verifier() };
const { signer } = await loadKeyFile(keyFile);
const appender = new Appender({ writers: [writer], group: trust.network.group, signer });
const [placed] = await appender.append([Buffer.from("one"), Buffer.from("two")]);

const messages: string[] = [];
let from: number | Uint8Array = placed?.index ?? 0;
let isSigned = true;
// The second reader continues at the position of the first.
while (messages.length < 2) {
  const broadcast: BroadcastReader = new BroadcastReader({
    trust,
    servers: [reader, writer],
    from,
  });
  for await (const { bytes, client } of broadcast.messages()) {
    messages.push(Buffer.from(bytes).toString());
    isSigned &&= client === signer.publicKey;
    break;
  }
  from = broadcast.position ?? 0;
}

const judged = judgeEvidence(
  genesisForJudges(await readFile(genesisFile, "utf8")),
  new Uint8Array(1),
);
process.stdout.write(`${JSON.stringify({ messages, isSigned, isProven: judged.ok })}\n`);
