/** As `dfc8607.ts`, written against release 0.4.0. */
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import {
  addPackages,
  download,
  Ed25519Verifier,
  exportWebRoot,
  formatLink,
  loadGenesis,
  loadKeyFile,
  publishDirectory,
} from "smalti";

const [genesisFile = "", writer = "", , keyFile = "", from = "", out = ""] = process.argv.slice(2);
const tree = "from-0-4-0";

const trust = { network: await loadGenesis(genesisFile), verifier: new Ed25519Verifier() };
const { signer } = await loadKeyFile(keyFile, "publisher");
const { added } = await publishDirectory(from, tree, { trust, signer });
await addPackages([join(from, "..", "thing.tgz")], tree, { trust, signer });

const link = formatLink({ mirror: writer, identity: trust.network.group, target: tree });
const { withheld } = await download(link, { to: join(out, "copy"), delete: true });
await exportWebRoot({ link, directory: join(out, "www"), stateDirectory: join(out, "state") });

const index = JSON.parse(await readFile(join(out, "copy", "thing", "index.json"), "utf8"));
const found = {
  added,
  withheld,
  versions: Object.keys(index.versions),
  exported: await readFile(join(out, "www", tree, "a.txt"), "utf8"),
};
process.stdout.write(`${JSON.stringify(found)}\n`);
