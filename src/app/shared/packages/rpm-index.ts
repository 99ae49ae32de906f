// The indices of dnf: `repomd.xml`, and the two lists that it names.

import { sha256 } from "../../../core/crypto/index.ts";
import { compareRpmVersions } from "../repository-layout/index.ts";
import { BlockGzip, type PackedIndex } from "./block-gzip.ts";
import {
  applyEdit,
  foreignIndexError,
  type IndexEdit,
  type PackageFormat,
  type RepositoryDraft,
  type RepositoryView,
} from "./package-format.ts";
import { describeRpm, inspectRpm } from "./rpm-package.ts";
import { recordVersions } from "./superseded.ts";

const entryPoint = "repodata/repomd.xml";
/** Version 2 may have adopted paths and further lists, which releases up to 0.4.0 would mishandle. */
const tagOf = (version: 1 | 2): string => `<tags><repo>smalti-${version}</repo></tags>`;
const packagePath = /^packages\/([^/]+)\/\1-[^/]+\.rpm$/;
const declaration = '<?xml version="1.0" encoding="UTF-8"?>\n';
const namespace = "http://linux.duke.edu/metadata";

interface Lists {
  readonly repomd: string;
  readonly primary: BlockGzip;
  readonly filelists: BlockGzip;
}

/** Whether smalti has written a `repomd.xml`. In version 1, a further list would be that of another tool. */
export const isOwnRepomd = (text: string): boolean =>
  text.includes(tagOf(2)) || (text.includes(tagOf(1)) && text.split("<data ").length === 3);

/** Returns the elements of a `repomd.xml` for what smalti does not generate: groups, modules and advisories. */
export const furtherLists = (repomd: string): readonly string[] =>
  repomd
    .split(/(?=<data )/)
    .filter((part) => /^<data type="(?!primary|filelists|other|prestodelta|deltainfo)/.test(part))
    .map((part) => `${part.slice(0, part.indexOf("</data>"))}</data>\n`);

async function openLists(view: RepositoryView): Promise<Lists> {
  const repomd = (await view.read(entryPoint))?.toString();
  const open = async (type: string): Promise<BlockGzip> => {
    if (repomd === undefined) return new BlockGzip(entryPoint);
    const path = new RegExp(`repodata/\\w{64}-${type}\\.xml\\.gz`).exec(repomd)?.[0];
    const bytes = path !== undefined && isOwnRepomd(repomd) ? await view.read(path) : undefined;
    if (bytes === undefined) throw foreignIndexError(entryPoint);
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

/** `further` is `undefined` in version 1. */
function repomdText(
  lists: readonly (readonly [string, PackedIndex])[],
  timeS: number,
  further: readonly string[] | undefined,
): string {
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
  return `${declaration}<repomd xmlns="${namespace}/repo">\n<revision>${timeS}</revision>\n${tagOf(further ? 2 : 1)}\n${[...data, ...(further ?? [])].join("")}</repomd>\n`;
}

async function rewriteLists(
  old: Lists,
  edit: IndexEdit,
): Promise<readonly (readonly [string, PackedIndex])[]> {
  let count = 0;
  for (const [path, text] of applyEdit(entriesOf(old), edit)) {
    const [primary = "", files = ""] = text.split("\0");
    await old.primary.append(path, primary);
    await old.filelists.append(path, files);
    count++;
  }
  return Object.entries({
    primary: await old.primary.finish(
      `${declaration}<metadata xmlns="${namespace}/common" xmlns:rpm="${namespace}/rpm" packages="${count}">\n`,
      "</metadata>\n",
    ),
    filelists: await old.filelists.finish(
      `${declaration}<filelists xmlns="${namespace}/filelists" packages="${count}">\n`,
      "</filelists>\n",
    ),
  });
}

/** Applies an edit. `replaced` are the further lists from now on; with them, `repomd.xml` is written in any case. */
export async function writeRepodata(
  edits: ReadonlyMap<string, IndexEdit>,
  draft: RepositoryDraft,
  replaced?: readonly string[],
): Promise<void> {
  const edit = edits.get(entryPoint) ?? (replaced && new Map());
  if (edit === undefined) return recordVersions("repodata/superseded", [], draft);
  const old = await openLists(draft);
  const lists = await rewriteLists(old, edit);
  const isSame = !replaced && lists.every(([, { open }]) => old.repomd.includes(open.digest));
  const hashed = isSame ? [] : lists.map((list) => pathOf(...list));
  await recordVersions("repodata/superseded", hashed, draft);
  if (isSame) return;
  for (const [type, list] of lists) await draft.write(pathOf(type, list), list.bytes);
  const timeS = Math.max(draft.timeS, Number(/<revision>(\d{1,12})</.exec(old.repomd)?.[1] ?? 0));
  const isFirst =
    !old.repomd.includes(tagOf(2)) && [...edit.keys()].every((path) => packagePath.test(path));
  const further = replaced ?? (isFirst ? undefined : furtherLists(old.repomd));
  await draft.write(entryPoint, Buffer.from(repomdText(lists, timeS, further)));
  if (await draft.entry(`${entryPoint}.asc`)) await draft.write(`${entryPoint}.asc`, undefined);
}

const allIndices = async (view: RepositoryView): Promise<readonly string[]> =>
  (await view.entry(entryPoint)) ? [entryPoint] : [];

/** RPM packages. */
export const rpmFormat: PackageFormat = {
  name: "rpm",
  extension: /\.rpm$/,
  packagePath,
  adoptedPath: /^\w[\w.+~^@=,:/ -]*\.rpm$/,
  indexPath: /^repodata\/repomd\.xml$/,
  inspect: inspectRpm,
  identityOf: (path) => path.replace(/(?<!\d)0+(?=\d)/g, "").replace(/[_+.]+/g, "."),
  compareVersions: compareRpmVersions,
  describe: describeRpm,
  async entryPointOf(path, view) {
    if (/^repodata\/(repomd\.xml(\.asc)?|superseded|\w{64}-.*)$/.test(path)) return entryPoint;
    // An adopted list keeps its name.
    const repomd = path.startsWith("repodata/") ? await view.read(entryPoint) : undefined;
    return repomd?.includes(`href="${path}"`) ? entryPoint : undefined;
  },
  indicesOf: (_, view) => allIndices(view),
  allIndices,
  read: async (_, view) => entriesOf(await openLists(view)),
  write: writeRepodata,
};
