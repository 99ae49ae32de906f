// The indices of dnf: `repomd.xml`, and the two lists that it names.

import { sha256 } from "../../../core/crypto/index.ts";
import { BlockGzip, type PackedIndex } from "./block-gzip.ts";
import {
  applyEdit,
  foreignIndexError,
  type PackageFormat,
  type RepositoryView,
} from "./package-format.ts";
import { inspectRpm } from "./rpm-package.ts";
import { recordVersions } from "./superseded.ts";

const entryPoint = "repodata/repomd.xml";
const ownTag = "<tags><repo>smalti-1</repo></tags>";
const declaration = '<?xml version="1.0" encoding="UTF-8"?>\n';
const namespace = "http://linux.duke.edu/metadata";

interface Lists {
  readonly repomd: string;
  readonly primary: BlockGzip;
  readonly filelists: BlockGzip;
}

async function openLists(view: RepositoryView): Promise<Lists> {
  const repomd = (await view.read(entryPoint))?.toString();
  const open = async (type: string): Promise<BlockGzip> => {
    if (repomd === undefined) return new BlockGzip(entryPoint);
    const path = new RegExp(`repodata/\\w{64}-${type}\\.xml\\.gz`).exec(repomd)?.[0];
    const bytes = path !== undefined && repomd.includes(ownTag) ? await view.read(path) : undefined;
    // A further list, such as one of advisories, would be lost.
    if (bytes === undefined || repomd.split("<data ").length !== 3)
      throw foreignIndexError(entryPoint);
    return new BlockGzip(entryPoint, bytes);
  };
  return {
    repomd: repomd ?? "",
    primary: await open("primary"),
    filelists: await open("filelists"),
  };
}

function* entriesOf({ primary, filelists }: Lists): Generator<readonly [string, string]> {
  const files = filelists.entries("</package>\n");
  for (const text of primary.entries("</package>\n")) {
    const [path, next] = [/<location href="([^"]+)"/.exec(text)?.[1], files.next()];
    if (path === undefined || next.done === true) throw foreignIndexError(entryPoint);
    yield [path, `${text}\0${next.value}`];
  }
}

const pathOf = (type: string, { bytes }: PackedIndex): string =>
  `repodata/${sha256(bytes)}-${type}.xml.gz`;

function repomdText(lists: readonly (readonly [string, PackedIndex])[], timeS: number): string {
  const data = lists.map(
    ([type, list]) => `<data type="${type}">
<checksum type="sha256">${sha256(list.bytes)}</checksum>
<open-checksum type="sha256">${list.open.digest}</open-checksum>
<location href="${pathOf(type, list)}"/>
<timestamp>${timeS}</timestamp>
<size>${list.bytes.length}</size>
<open-size>${list.open.size}</open-size>
</data>\n`,
  );
  return `${declaration}<repomd xmlns="${namespace}/repo">\n<revision>${timeS}</revision>\n${ownTag}\n${data.join("")}</repomd>\n`;
}

/** RPM packages. */
export const rpmFormat: PackageFormat = {
  name: "rpm",
  extension: /\.rpm$/,
  packagePath: /^packages\/([^/]+)\/\1-[^/]+\.rpm$/,
  inspect: inspectRpm,
  identityOf: (path) => path.replace(/(?<!\d)0+(?=\d)/g, "").replace(/[_+.]+/g, "."),
  entryPointOf: async (path) =>
    /^repodata\/(repomd\.xml(\.asc)?|superseded|\w{64}-.*)$/.test(path) ? entryPoint : undefined,
  indicesOf: async (_, view) => ((await view.entry(entryPoint)) ? [entryPoint] : []),
  read: async (_, view) => entriesOf(await openLists(view)),
  async write(edits, draft) {
    const edit = edits.get(entryPoint);
    if (edit === undefined) return recordVersions("repodata/superseded", [], draft);
    const old = await openLists(draft);
    let count = 0;
    for (const [path, text] of applyEdit(entriesOf(old), edit)) {
      const [primary = "", files = ""] = text.split("\0");
      old.primary.append(path, primary);
      old.filelists.append(path, files);
      count++;
    }
    const lists = Object.entries({
      primary: old.primary.finish(
        `${declaration}<metadata xmlns="${namespace}/common" xmlns:rpm="${namespace}/rpm" packages="${count}">\n`,
        "</metadata>\n",
      ),
      filelists: old.filelists.finish(
        `${declaration}<filelists xmlns="${namespace}/filelists" packages="${count}">\n`,
        "</filelists>\n",
      ),
    });
    const isSame = lists.every(([, { open }]) => old.repomd.includes(open.digest));
    await recordVersions(
      "repodata/superseded",
      isSame ? [] : lists.map((list) => pathOf(...list)),
      draft,
    );
    if (isSame) return;
    for (const [type, list] of lists) await draft.write(pathOf(type, list), list.bytes);
    const timeS = Math.max(draft.timeS, Number(/<revision>(\d{1,12})</.exec(old.repomd)?.[1] ?? 0));
    await draft.write(entryPoint, Buffer.from(repomdText(lists, timeS)));
    if (await draft.entry(`${entryPoint}.asc`)) await draft.write(`${entryPoint}.asc`, undefined);
  },
};
