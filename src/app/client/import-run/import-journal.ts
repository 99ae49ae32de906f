// Lets an import publish only the paths that its source reports as changed.
//
// That is right only if the staging directory equalled the tree before the source changed it. So each comparison leaves
// a note that describes the tree after its publication, and the next import checks the tree against that note. The note
// is replaced by a mark of the run before the source starts. After an interruption, a failed publication or an update by
// someone else, there is no matching note, and the import walks the directory. So does a run that has lost its mark to
// a concurrent one.

import { randomUUID } from "node:crypto";
import { mkdir, readFile, rm, stat, writeFile } from "node:fs/promises";
import { dirname } from "node:path";
import * as v from "valibot";
import { type Digest, isDigest } from "../../../core/base/index.ts";
import { sha256Text } from "../../../core/crypto/index.ts";
import { type Difference, fingerprint, parsePath } from "../../../core/mirror/index.ts";
import type { Comparison, ImportHooks } from "../changes/index.ts";
import { compareTrees, PathSet } from "../publish/index.ts";
import { type MirrorClient, NoHonestServerError } from "../verify/index.ts";

/** The options that decide what a publication leaves out. */
interface Mode {
  readonly isKeeping: boolean;
  readonly isStrict: boolean;
  readonly filter?: string;
}

const digest = v.custom<Digest>(isDigest);
const noteSchema = v.object({
  isKeeping: v.boolean(),
  isStrict: v.boolean(),
  filter: v.optional(v.string()),
  /** Tells the staging directory from one that was deleted or emptied, of which the source reports no removals. */
  directory: v.string(),
  localRoot: v.optional(digest),
  /** The tree before the publication, and the number and sum of the changes to it. */
  treeRoot: v.optional(digest),
  count: v.number(),
  sum: v.string(),
});
type Note = v.InferOutput<typeof noteSchema>;

/** The paths that one run of a source changes in a staging directory. */
export class ImportJournal implements ImportHooks {
  readonly #staging: string;
  readonly #file: string;
  readonly #mark = randomUUID();
  readonly #mode: Mode;
  /** `undefined` if the paths do not suffice. */
  #note: Note | undefined;
  readonly #paths = new PathSet();

  private constructor(staging: string, mode: Mode) {
    this.#staging = staging;
    this.#file = `${staging}.compared`;
    this.#mode = mode;
  }

  /** Call it before the source changes the directory. The caller closes the journal. */
  static async begin(staging: string, mode: Mode): Promise<ImportJournal> {
    const journal = new ImportJournal(staging, mode);
    const note = parseNote(await journal.#read());
    await mkdir(dirname(staging), { recursive: true });
    await writeFile(journal.#file, journal.#mark, { flush: true });
    const isSameMode =
      note?.isKeeping === mode.isKeeping &&
      note.isStrict === mode.isStrict &&
      (note.filter ?? "") === (mode.filter ?? "");
    if (isSameMode && note.directory === (await identityOf(staging))) journal.#note = note;
    return journal;
  }

  #read(): Promise<string> {
    return readFile(this.#file, "utf8").catch(() => "");
  }

  /** Records a path that may have changed; `undefined` if the source cannot name it. */
  add(path: string | undefined): void {
    if (this.#note === undefined) return;
    if (path !== undefined && parsePath(path).ok) this.#paths.add(path);
    else this.#note = undefined;
  }

  async changedPaths(client: MirrorClient, treeRoot: Digest): Promise<PathSet | undefined> {
    if (this.#note === undefined || (await this.#read()) !== this.#mark) return undefined;
    const isAsNoted = await matches(this.#note, client, treeRoot).catch((error: unknown) => {
      // The servers no longer have the earlier tree.
      if (!(error instanceof NoHonestServerError)) throw error;
    });
    return isAsNoted === true ? this.#paths : undefined;
  }

  async onCompared({ treeRoot, localRoot, differences }: Comparison): Promise<void> {
    const changes = new ChangeSum();
    for (const difference of differences)
      if (difference.after !== undefined || !this.#mode.isKeeping) changes.add(difference);
    const note: Note = {
      ...this.#mode,
      directory: await identityOf(this.#staging),
      localRoot,
      treeRoot,
      count: changes.count,
      sum: changes.text,
    };
    if ((await this.#read()) === this.#mark) await writeFile(this.#file, JSON.stringify(note));
    else await rm(this.#file, { force: true });
  }

  close(): void {
    this.#paths.close();
  }
}

async function identityOf(directory: string): Promise<string> {
  const stats = await stat(directory).catch(() => undefined);
  return `${stats?.ino} ${stats?.ctimeMs}`;
}

function parseNote(text: string): Note | undefined {
  try {
    return v.parse(noteSchema, JSON.parse(text));
  } catch {
    return undefined;
  }
}

/** Whether a tree is the noted directory, or the noted tree with exactly the noted changes. */
async function matches(note: Note, client: MirrorClient, treeRoot: Digest): Promise<boolean> {
  if (treeRoot === note.localRoot) return true;
  const changes = new ChangeSum();
  for await (const batch of compareTrees(client, { before: note.treeRoot, after: treeRoot })) {
    for (const difference of batch) changes.add(difference);
    if (changes.count > note.count) return false;
  }
  return changes.count === note.count && changes.text === note.sum;
}

/** Identifies a set of changes, in any order. */
class ChangeSum {
  count = 0;
  #sum = 0n;

  add({ path, after }: Difference): void {
    this.#sum += BigInt(
      `0x${sha256Text(`${path}\0${after === undefined ? "" : fingerprint(after)}`)}`,
    );
    this.count++;
  }

  get text(): string {
    return this.#sum.toString(16);
  }
}
