import { createHash, randomBytes } from "node:crypto";
import { mkdir, readdir, readFile, stat, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";

/** A tree of equally large files. */
export interface Shape {
  readonly files: number;
  readonly fileBytes: number;
}

/** A file, by its path from the root of all trees. */
export interface TreeFile {
  readonly path: string;
  readonly content: Buffer;
}

/** Describes a shape, as `200 × 200 kB`. */
export function shapeText({ files, fileBytes }: Shape): string {
  const size = fileBytes >= 1e6 ? `${fileBytes / 1e6} MB` : `${fileBytes / 1e3} kB`;
  return files === 1 ? size : `${files} × ${size}`;
}

/** Writes a file below `root`, with its directories. */
export async function writeTreeFile(
  root: string,
  path: string,
  content: Buffer,
): Promise<TreeFile> {
  await mkdir(dirname(join(root, path)), { recursive: true });
  await writeFile(join(root, path), content);
  return { path, content };
}

/** Fills `tree` with random files, in 50 directories if there are more than 100. Returns the last file. */
export async function writeTree(root: string, tree: string, shape: Shape): Promise<TreeFile> {
  const write = (i: number): Promise<TreeFile> => {
    const path = shape.files > 100 ? `${tree}/d${i % 50}/f${i}` : `${tree}/f${i}`;
    return writeTreeFile(root, path, randomBytes(shape.fileBytes));
  };
  for (let i = 0; i < shape.files - 1; i++) await write(i);
  return write(shape.files - 1);
}

/** Throws unless a copy has the files of the original, so that a failed download cannot look fast. */
export async function checkCopy(original: string, copy: string): Promise<void> {
  if ((await digestOf(original)) !== (await digestOf(copy)))
    throw new Error(`${copy} differs from ${original}`);
}

async function digestOf(path: string): Promise<string> {
  const hash = createHash("sha256");
  if ((await stat(path)).isFile()) return hash.update(await readFile(path)).digest("hex");
  const names = (await readdir(path)).filter((name) => !name.startsWith("."));
  for (const name of names.sort()) hash.update(`${name} ${await digestOf(join(path, name))}`);
  return hash.digest("hex");
}
