// Gets a file with `smalti/client`, as a web page would: TREE/PATH --genesis FILE --from URL…
import { readFile } from "node:fs/promises";
import {
  checkProof,
  fetchVerified,
  followEpochs,
  genesisOf,
} from "../../../src/app/client/browser/index.ts";

const maxAgeS = 86_400;
const [path = "", , genesis = "", , ...servers] = process.argv.slice(2);
const network = genesisOf(await readFile(genesis, "utf8"));

/** What one server proves. Pages give up after a while, like their users. */
async function ask(server: string) {
  const late = new Promise<undefined>((done) => void setTimeout(() => done(undefined), 10_000));
  return Promise.race([late, answer(server).catch(() => undefined)]);
}

async function answer(server: string) {
  const got = await fetchVerified(network, server, path, { maxAgeS });
  if (got.ok) return { size: got.value.proven.logSize, bytes: got.value.bytes };
  const url = `${server}/.smalti/proof/latest/${path.split("/").map(encodeURIComponent).join("/")}`;
  const proof = await (await fetch(url)).text();
  const proven = checkProof(await followEpochs(network, server), proof);
  if (!proven.ok || proven.value.path !== path || proven.value.entry !== undefined)
    return undefined;
  const { leaseS, logSize, isNewest } = proven.value;
  const isFresh = Date.now() / 1000 - leaseS < maxAgeS;
  return isNewest && isFresh ? { size: logSize, bytes: undefined } : undefined;
}

const answers = (await Promise.all(servers.map(ask))).filter((one) => one !== undefined);
const [newest] = answers.sort((a, b) => b.size - a.size);
if (newest?.bytes !== undefined) process.stdout.write(newest.bytes);
process.exitCode = newest === undefined ? 3 : newest.bytes === undefined ? 1 : 0;
// Answers that never end would keep it running.
process.stdout.write("", () => process.exit());
