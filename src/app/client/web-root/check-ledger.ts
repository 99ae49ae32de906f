// A program: exits with 0 if the ledger in the given directory is whole. LMDB trusts its files, so damage can crash it.

import { ABORT, open } from "lmdb";

const database = open({ path: process.argv[2] ?? "", encoding: "json", noSubdir: false });
let entries = 0;
for (const { value } of database.getRange()) entries += Number(value !== undefined);
// Only a write reads the list of free pages.
database.transactionSync(() => {
  database.putSync("probe", "");
  return ABORT;
});
const { entryCount } = database.getStats() as { readonly entryCount: number };
await database.close();
process.exitCode = entries === entryCount ? 0 : 1;
