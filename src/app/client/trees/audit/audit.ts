import type { Digest } from "../../../../core/base/index.ts";
import type { Leaf } from "../../../../core/mirror/index.ts";
import { type Trust, type VerifiedHead, verifyHead } from "../../../../core/proof/index.ts";
import { askFields } from "../../../shared/http/index.ts";
import type { MirrorClient } from "../read/mirror-client.ts";
import { verifyAcrossEpochs } from "../trust/epoch-trust.ts";
import { checkReceipt } from "../trust/proven-lie.ts";
import { askSigned } from "./served-receipt.ts";

/** Result of the audit of one file. */
interface Sampled {
  readonly path: string;
  readonly outcome: "right" | "wrong" | "missing" | "no answer";
  readonly detail: string;
  /** Portable proof of the wrong answer, if the mirror signed it. */
  readonly evidence: Uint8Array | undefined;
}

/** Result of an audit. */
export interface AuditReport {
  readonly mirror: string;
  readonly network: Digest;
  /** The auditor's clock, POSIX milliseconds. */
  readonly atMs: number;
  /** `height`: the height that the mirror proved. `newest`: the newest height that any server proved. */
  readonly height: number | undefined;
  readonly newest: number;
  /** Why the mirror's height is not proven. */
  readonly problem: string | undefined;
  readonly files: number;
  readonly samples: readonly Sampled[];
}

type File = Extract<Leaf, { kind: "file" }>;

/**
 * Audits a mirror from outside, as any downloader could. Compares its newest state with that of other servers, and a
 * random sample of its files with what the writers certified for the height that the mirror proved.
 */
export async function auditMirror(options: {
  readonly trust: Trust;
  /** Reads the certified content from other servers. */
  readonly client: MirrorClient;
  readonly mirror: string;
  /** Number of files to check; all files if there are fewer. */
  readonly sample: number;
  readonly onSample?: (done: number, total: number) => void;
}): Promise<AuditReport> {
  const { trust, client, mirror, sample, onSample } = options;
  const newest = await client.newestHead();
  const shown = await shownBy(trust, mirror);
  const head = shown.head ?? newest;
  const files = await filesAt(client, head);
  const chosen = drawn([...files], sample);
  const samples: Sampled[] = [];
  for (const [path, file] of chosen) {
    samples.push(await sampled({ trust, client, mirror }, { path, file, head }));
    onSample?.(samples.length, chosen.length);
  }
  return {
    mirror,
    network: trust.network.group,
    atMs: Date.now(),
    height: shown.head?.height,
    newest: newest.height,
    problem: shown.problem,
    files: files.size,
    samples,
  };
}

async function shownBy(
  trust: Trust,
  mirror: string,
): Promise<{ readonly head: VerifiedHead | undefined; readonly problem: string | undefined }> {
  try {
    const json = await askFields(`${mirror}/.smalti/head`);
    const head = await verifyAcrossEpochs(trust, mirror, () => verifyHead(trust, json));
    return head.ok
      ? { head: head.value, problem: undefined }
      : { head: undefined, problem: head.error.detail };
  } catch (error) {
    return { head: undefined, problem: error instanceof Error ? error.message : String(error) };
  }
}

async function filesAt(
  client: MirrorClient,
  head: VerifiedHead,
): Promise<ReadonlyMap<string, File>> {
  const files = new Map<string, File>();
  for (const { name, entry } of await client.list(head.trees)) {
    if (entry.kind !== "directory") continue;
    for (const [path, leaf] of await client.leavesBelow(entry.root))
      if (leaf.kind === "file") files.set(`${name}/${path}`, leaf);
  }
  return files;
}

/** Draws a uniform random sample (Fisher and Yates). */
function drawn<T>(items: T[], count: number): readonly T[] {
  const most = Math.min(count, items.length);
  const random = new Uint32Array(most);
  for (let at = 0; at < most; at += 16_384)
    crypto.getRandomValues(random.subarray(at, at + 16_384));
  for (let i = 0; i < most; i++) {
    const j = i + ((random[i] ?? 0) % (items.length - i));
    [items[i], items[j]] = [items[j] as T, items[i] as T];
  }
  return items.slice(0, most);
}

async function sampled(
  by: { readonly trust: Trust; readonly client: MirrorClient; readonly mirror: string },
  { path, file, head }: { readonly path: string; readonly file: File; readonly head: VerifiedHead },
): Promise<Sampled> {
  const url = `${by.mirror}/${path.split("/").map(encodeURIComponent).join("/")}`;
  try {
    const answer = await askSigned(by.trust, url, file.size);
    const isRight = answer.status === 200 && answer.content === file.digest;
    if (isRight) return { path, outcome: "right", detail: "", evidence: undefined };
    if (answer.height > head.height)
      return {
        path,
        outcome: "no answer",
        detail: "the mirror moved on to another height",
        evidence: undefined,
      };
    const others = by.client.servers.filter((server) => server !== by.mirror);
    const checked =
      answer.receipt === undefined
        ? undefined
        : await checkReceipt(by.trust, others, answer.receipt);
    const evidence = checked?.kind === "wrong" ? checked.evidence : undefined;
    if (answer.status === 200) return { path, outcome: "wrong", detail: "wrong content", evidence };
    return { path, outcome: "missing", detail: `HTTP ${answer.status}`, evidence };
  } catch (error) {
    return {
      path,
      outcome: "no answer",
      detail: error instanceof Error ? error.message : String(error),
      evidence: undefined,
    };
  }
}
