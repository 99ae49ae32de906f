import {
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { dirname, join } from "node:path";
import { after, before } from "node:test";
import { MirrorClient } from "../../../src/app/client/verify/index.ts";
import { parseGenesis } from "../../../src/app/shared/genesis/index.ts";
import { Ed25519Verifier } from "../../../src/core/crypto/index.ts";
import { publishDirectory } from "./exporting.ts";
import { type Net, startNet } from "./net.ts";

/** Path → content. A text that starts with `>` is the target of a link. */
export type Texts = Readonly<Record<string, string>>;

export function writeTexts(directory: string, files: Texts): void {
  for (const [path, text] of Object.entries(files)) {
    const file = join(directory, path);
    mkdirSync(dirname(file), { recursive: true });
    if (text.startsWith(">")) symlinkSync(text.slice(1), file);
    else writeFileSync(file, text);
  }
}

/** Reads a directory without following links. A special file reads as `?`. */
export function readTexts(directory: string, prefix = ""): Texts {
  const files: Record<string, string> = {};
  for (const entry of readdirSync(join(directory, prefix), { withFileTypes: true })) {
    const path = prefix + entry.name;
    if (entry.isDirectory()) Object.assign(files, readTexts(directory, `${path}/`));
    else if (entry.isSymbolicLink()) files[path] = `>${readlinkSync(join(directory, path))}`;
    else files[path] = entry.isFile() ? readFileSync(join(directory, path), "utf8") : "?";
  }
  return files;
}

/** A sole writer for the tests of one suite, and the means of its users. */
export function useSoleWriter() {
  let net: Net;
  before(async () => {
    net = await startNet({ writers: 1, readers: 0 });
  });
  after(() => net?.stop());
  const at = (...path: string[]): string => join(net.directory, ...path);
  return {
    at,
    net: () => net,
    /** Makes a tree equal to these files. Returns the height. */
    publish(tree: string, files: Texts): Promise<number> {
      const source = mkdtempSync(at("source-"));
      writeTexts(source, files);
      return publishDirectory(net, source, tree);
    },
    /** A new client of the library. */
    open(server = net.host("w0").http) {
      const genesis = readFileSync(at("genesis.json"), "utf8");
      const trust = { network: parseGenesis(genesis, "genesis"), verifier: new Ed25519Verifier() };
      return { genesis, trust, client: new MirrorClient({ trust, servers: [server] }) };
    },
  };
}
