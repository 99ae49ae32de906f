// What an export knows about a web root even without its ledger (docs/reference/formats.md).

import { readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import * as v from "valibot";
import { readNote } from "../../../core/crypto/index.ts";
import { isPlainTreeName } from "../../../core/mirror/index.ts";
import type { VerifiedHead } from "../../../core/proof/index.ts";
import { syncDirectory } from "../../../io/files/index.ts";
import { parseJsonObject } from "../../shared/http/index.ts";
import { ExportError, lstatIfPresent } from "../directory/index.ts";
import { StaleError } from "../verify/index.ts";
import { replacePublicFile } from "./proofs/public-file.ts";

/** The export's own directory in a web root. No tree has a name that starts with a dot. */
export const ownDirectoryName = ".smalti-export";

const positionSchema = v.object({ origin: v.string(), epoch: v.number(), height: v.number() });
const treesSchema = v.array(v.pipe(v.string(), v.check(isPlainTreeName)));
const claimSchema = v.object({
  version: v.literal(1),
  network: v.string(),
  /** The trees whose directories belong to the export. */
  trees: treesSchema,
  /** How many files of a tree are in their grace period. */
  retained: v.array(v.tuple([v.string(), v.number()])),
  /** Whether any update has completed all trees. */
  wasComplete: v.boolean(),
  /** The only ledger that describes the files. */
  ledger: v.string(),
  /** The newest state from which anything may have been written. */
  newest: v.optional(positionSchema),
});
const headSchema = v.object({
  height: v.number(),
  checkpoint: v.string(),
  static: v.object({ trees: v.array(v.string()) }),
});

type Position = v.InferOutput<typeof positionSchema>;
type Claim = v.InferOutput<typeof claimSchema>;

/** The record of an export in its web root. The caller has locked that. */
export class Ownership {
  /** The trees that the directory has proofs for, if it has any. Releases up to 0.3.0 left no other record. */
  readonly provenTrees: readonly string[] | undefined;
  readonly #directory: string;
  readonly #file: string;
  readonly #headFile: string;
  readonly #proven: Position | undefined;
  #claim: Claim | undefined;

  /** Throws UNSAFE_TARGET if the record is damaged. */
  constructor(directory: string, metadataName: string) {
    this.#directory = directory;
    this.#file = join(directory, ownDirectoryName, "owner.json");
    const claim = readJson(this.#file, claimSchema);
    if (claim?.success === false)
      throw new ExportError(
        "UNSAFE_TARGET",
        `${this.#file} is damaged, or from a later release; remove it, and name your trees with --tree`,
      );
    this.#claim = claim?.output;
    this.#headFile = join(directory, metadataName, "head");
    const head = readJson(this.#headFile, headSchema);
    this.provenTrees =
      head && (head.success ? head.output.static.trees.filter(isPlainTreeName) : []);
    this.#proven = head?.success
      ? positionOf(head.output.checkpoint, head.output.height)
      : undefined;
  }

  /** `undefined` before the first update. */
  get claim(): Claim | undefined {
    return this.#claim;
  }

  /** Throws ROLLED_BACK if the directory has been at a later state. */
  refuseRollback({ note, height }: VerifiedHead): void {
    const now = positionOf(note, height);
    for (const before of [this.#claim?.newest, this.#proven]) {
      if (now === undefined || before?.origin !== now.origin) continue;
      // A refounding begins a later epoch, possibly at a lower height.
      if ((now.epoch - before.epoch || now.height - before.height) < 0)
        throw new StaleError(
          "ROLLED_BACK",
          `the servers show height ${height} of epoch ${now.epoch}, but ${this.#directory} has height ${before.height} of epoch ${before.epoch}; add a current server with --from. If a refounding has abandoned that state, remove ${this.#file} and ${this.#headFile}, and name your trees with --tree`,
        );
    }
  }

  /** Changes the record durably. Call it before the change to the directory that it describes. */
  async save(fields: Partial<Claim>): Promise<void> {
    const claim = v.parse(claimSchema, {
      version: 1,
      retained: [],
      wasComplete: this.provenTrees !== undefined,
      ...this.#claim,
      ...fields,
    });
    const text = JSON.stringify(claim);
    if (text === JSON.stringify(this.#claim)) return;
    await replacePublicFile(this.#file, `${text}\n`);
    await syncDirectory(dirname(this.#file));
    if (this.#claim === undefined) await syncDirectory(this.#directory);
    this.#claim = claim;
  }
}

/** Returns the place of a state in the history of its network. */
export function positionOf(note: string, height: number): Position | undefined {
  const parsed = readNote(note);
  if (!parsed.ok) return undefined;
  const { origin, epoch } = parsed.value.checkpoint;
  return { origin, epoch, height };
}

function readJson<Schema extends v.GenericSchema>(
  file: string,
  schema: Schema,
): v.SafeParseResult<Schema> | undefined {
  const stat = lstatIfPresent(dirname(file))?.isDirectory() ? lstatIfPresent(file) : undefined;
  return (
    stat && v.safeParse(schema, parseJsonObject(stat.isFile() ? readFileSync(file, "utf8") : ""))
  );
}
