// Signs a notice with the keys at hand, and passes it on in a file if others must sign too.

import { randomBytes } from "node:crypto";
import { existsSync } from "node:fs";
import { writeFile } from "node:fs/promises";
import { ConfigError } from "../../app/shared/genesis/index.ts";
import { equalBytes, fromBase64, toBase64 } from "../../core/base/index.ts";
import {
  encodeTakedown,
  readTakedown,
  signApproval,
  signTakedown,
  type Takedown,
  type TakedownRecord,
} from "../../core/mirror/index.ts";
import type { Trust } from "../../core/proof/index.ts";
import { type LoadedKey, loadKeyFile, readUserText } from "../../io/files/index.ts";
import { chosenKey, loadRoleKey } from "../lib/context.ts";
import { requireReason, type TakedownOptions } from "./takedown-target.ts";

/** The key that signs the record, and those that approve it. */
export type SigningKeys = readonly [LoadedKey, ...LoadedKey[]];

/** What a notice is about. */
export type Subject = Pick<TakedownRecord, "content" | "path" | "trees" | "lifts">;

/** Loads the keys that the options name; by default the home's publisher key, or else its administrator key. */
export async function loadSigningKeys(options: TakedownOptions): Promise<SigningKeys> {
  const chosen = chosenKey(options);
  const files = new Set([...(chosen === undefined ? [] : [chosen]), ...(options.signWith ?? [])]);
  const [first, ...others] = await Promise.all([...files].map((file) => loadKeyFile(file)));
  if (first !== undefined) return [first, ...others];
  const key = await loadRoleKey(options, "publisher").catch((error: { code?: unknown }) => {
    if (error.code !== "KEY_MISSING") throw error;
    return loadRoleKey(options, "administrator").catch(() => Promise.reject(error));
  });
  return [key];
}

/** Returns the notice in `--proposal` if that file exists, or else a new one, with the signatures of all keys. */
export async function signNotice(
  subject: Subject,
  { trust, keys }: { readonly trust: Trust; readonly keys: SigningKeys },
  options: TakedownOptions,
): Promise<Takedown> {
  const notice =
    (await readProposal(subject, trust, options)) ??
    newNotice({ ...subject, group: trust.network.group, reason: requireReason(options) }, keys[0]);
  const approvals = keys
    .filter(({ publicKey }) => publicKey !== notice.record.signer)
    .map(({ signer }) => signApproval(notice.id, signer))
    .filter((approval) => !notice.approvals.some((known) => equalBytes(known, approval)));
  return { ...notice, approvals: [...notice.approvals, ...approvals] };
}

function newNotice(fields: Omit<TakedownRecord, "signer" | "nonce">, key: LoadedKey): Takedown {
  const nonce = randomBytes(16).toString("hex");
  const signed = signTakedown({ ...fields, signer: key.publicKey, nonce }, key.signer);
  if (signed.ok) return signed.value;
  const other = fields.path === "" ? "TREE/PATH" : "its SHA-256 digest";
  throw new ConfigError(
    "USAGE",
    `${signed.error.detail}; shorten the reason, or name the file by ${other}`,
  );
}

async function readProposal(
  subject: Subject,
  { network, verifier }: Trust,
  { proposal: file, reason }: TakedownOptions,
): Promise<Takedown | undefined> {
  if (file === undefined || !existsSync(file)) return undefined;
  const bytes = fromBase64((await readUserText(file)).replace(/\s/g, ""));
  const notice = bytes && readTakedown(bytes, network.group, verifier);
  if (!notice?.ok)
    throw new ConfigError("USAGE", `${file} is not a notice for this network; choose another file`);
  const { record } = notice.value;
  const isSame =
    record.content === subject.content &&
    record.lifts === subject.lifts &&
    JSON.stringify(record.trees) === JSON.stringify(subject.trees) &&
    record.reason === (reason?.trim() ?? record.reason);
  if (isSame) return notice.value;
  throw new ConfigError(
    "USAGE",
    `${file} proposes something else: to ${record.lifts === 0 ? "take down" : "restore"} ${record.path || record.content} ${scopeText(record.trees)}, with the reason ${JSON.stringify(record.reason)}; repeat its author's command, or choose another file`,
  );
}

/** Saves a notice for the next signer. */
export function writeProposal(file: string, notice: Takedown): Promise<void> {
  return writeFile(file, `${toBase64(encodeTakedown(notice))}\n`);
}

/** Describes where a notice applies. */
export function scopeText(trees: readonly string[]): string {
  return trees.length === 0 || trees.includes("*") ? "in all trees" : `in ${trees.join(", ")}`;
}
