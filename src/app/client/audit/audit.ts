import type { Digest } from "../../../core/base/index.ts";
import { encodePath, messageOf } from "../../../core/base/index.ts";
import { isTreeName, type Leaf } from "../../../core/mirror/index.ts";
import type { Trust, VerifiedHead } from "../../../core/proof/index.ts";
import { AbsentError, checkReceipt, MirrorClient, poolOf } from "../verify/index.ts";
import { viewOfState } from "../view/index.ts";
import { getAsUser } from "./as-user.ts";
import { sampleFiles } from "./sample-files.ts";
import { requestSigned } from "./served-receipt.ts";
import { auditStaticFile } from "./static-sample.ts";

/** Result of the audit of one file. */
interface SampleResult {
  readonly path: string;
  readonly outcome: "right" | "wrong" | "missing" | "no answer";
  readonly detail: string;
  /** Portable proof of the wrong response, if the mirror signed it. */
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
  /** Number of files that the samples were drawn from. */
  readonly files: number;
  /** Present if `files` is an estimate, which needs the option `mayEstimate`. */
  readonly isEstimate?: true;
  /** For a static mirror: the trees that it claims to export. Only those are sampled. */
  readonly trees?: readonly string[];
  readonly samples: readonly SampleResult[];
}

/** An audit that may estimate reads this many nodes of each level of the trees, or two for each sample if that is more. */
const widthMin = 1024;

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
  /**
   * Whether to read only a random part of large trees, so that the cost follows `sample`. The number of files is an
   * estimate then, and the sample is only roughly uniform. Default: read every directory.
   */
  readonly mayEstimate?: boolean;
  readonly onSample?: (done: number, total: number) => void;
}): Promise<AuditReport> {
  const { trust, client, mirror, sample, onSample } = options;
  const newest = await client.newestHead();
  const direct = new MirrorClient({ trust, servers: [mirror], marks: "none" });
  const mirrorHead = await fetchMirrorHead(direct);
  const { trees } = mirrorHead;
  const head = mirrorHead.head ?? newest;
  const width =
    options.mayEstimate === true ? Math.max(widthMin, 2 * sample) : Number.POSITIVE_INFINITY;
  // The hosts may have dropped the height of a static mirror.
  const nodes = trees
    ? new MirrorClient({ trust, servers: [...client.servers, mirror], marks: "none" })
    : client;
  const drawn = await sampleFiles(nodes, head.trees, { count: sample, width, trees });
  const check = async (path: string, file: File): Promise<SampleResult> => {
    const sample = { path, file, head };
    if (trees === undefined)
      return auditFile(mirror, sample, () => auditSigned({ trust, client, mirror }, sample));
    const isOutdated = async () =>
      newest.height > head.height && (await contentAt(client, newest, path)) !== file.digest;
    // Verifying clients also need the directories above the file.
    const examined = {
      path,
      ...(await auditStaticFile(direct, sample, isOutdated)),
      evidence: undefined,
    };
    return examined.outcome === "right"
      ? auditFile(mirror, sample, async () => examined)
      : examined;
  };
  const samples: SampleResult[] = [];
  const notices = await viewOfState(client, head, newest).notices();
  for (const [i, { path, file }] of drawn.files.entries()) {
    // A file that is or was taken down may have been erased everywhere.
    if ((await notices.covering(path, file.digest)).length === 0)
      samples.push(await check(path, file));
    onSample?.(i + 1, drawn.files.length);
  }
  return {
    mirror,
    network: trust.network.group,
    atMs: Date.now(),
    height: mirrorHead.head?.height,
    newest: newest.height,
    problem: mirrorHead.problem,
    files: drawn.total,
    ...(drawn.isEstimate ? { isEstimate: true } : {}),
    ...(trees && { trees }),
    samples,
  };
}

async function contentAt(
  client: MirrorClient,
  head: VerifiedHead,
  path: string,
): Promise<Digest | undefined> {
  const [tree = "", ...names] = path.split("/");
  const entry = await client.entry(head, tree, names.join("/")).catch((error: unknown) => {
    if (!(error instanceof AbsentError)) throw error;
  });
  return entry?.kind === "file" ? entry.digest : undefined;
}

async function fetchMirrorHead(direct: MirrorClient): Promise<{
  readonly head: VerifiedHead | undefined;
  readonly problem?: string;
  readonly trees?: readonly string[];
}> {
  try {
    const received = await poolOf(direct).sources.head(direct.servers[0] ?? "", undefined, {});
    if (!received.ok) return { head: undefined, problem: received.error.detail };
    const { verified: head, json } = received.value;
    if (json["static"] === undefined) return { head };
    const claimed = [(json["static"] as { readonly trees?: unknown }).trees].flat();
    const trees = claimed.filter((name) => typeof name === "string").filter(isTreeName);
    return trees.length > 0 ? { head, trees } : { head: undefined, problem: "it exports no tree" };
  } catch (error) {
    return { head: undefined, problem: messageOf(error) };
  }
}

interface Auditing {
  readonly trust: Trust;
  readonly client: MirrorClient;
  readonly mirror: string;
}

interface Sample {
  readonly path: string;
  readonly file: File;
  readonly head: VerifiedHead;
}

/** Downloads a file as users do. Returns what is wrong with the response, if anything. */
async function downloadAsUser(
  mirror: string,
  { path, file }: Pick<Sample, "path" | "file">,
): Promise<Pick<SampleResult, "outcome" | "detail"> | undefined> {
  const url = `${mirror}/${encodePath(path)}`;
  const response = await getAsUser(url, { bytesMax: file.size }).catch(messageOf);
  if (typeof response === "string") return { outcome: "no answer", detail: response };
  if (response.status !== 200) return { outcome: "missing", detail: `HTTP ${response.status}` };
  return response.digest === file.digest
    ? undefined
    : { outcome: "wrong", detail: "wrong content" };
}

/**
 * Audits a file by a user's request. `examine` makes the requests of a verifying client, which take another path through
 * a proxy. They tell whether the file has changed meanwhile, and may yield evidence.
 */
async function auditFile(
  mirror: string,
  sample: Sample,
  examine: () => Promise<SampleResult>,
): Promise<SampleResult> {
  const right = { path: sample.path, outcome: "right", detail: "", evidence: undefined } as const;
  if ((await downloadAsUser(mirror, sample)) === undefined) return right;
  const examined = await examine();
  const fault = examined.outcome === "right" && (await downloadAsUser(mirror, sample));
  if (!fault) return examined;
  const detail = `${fault.detail}, although a verifying client succeeds; check the proxy or cache in front of it`;
  return { ...right, outcome: fault.outcome, detail };
}

async function auditSigned(context: Auditing, { path, file, head }: Sample): Promise<SampleResult> {
  const url = `${context.mirror}/${encodePath(path)}`;
  try {
    const response = await requestSigned(context.trust, url, file.size);
    const isCorrect = response.status === 200 && response.content === file.digest;
    if (isCorrect) return { path, outcome: "right", detail: "", evidence: undefined };
    if (response.height > head.height)
      return {
        path,
        outcome: "no answer",
        detail: "the mirror moved on to another height",
        evidence: undefined,
      };
    const others = context.client.servers.filter((server) => server !== context.mirror);
    const checked =
      response.receipt === undefined
        ? undefined
        : await checkReceipt(context.trust, others, response.receipt);
    const evidence = checked?.kind === "wrong" ? checked.evidence : undefined;
    if (response.status === 200)
      return { path, outcome: "wrong", detail: "wrong content", evidence };
    return { path, outcome: "missing", detail: `HTTP ${response.status}`, evidence };
  } catch (error) {
    return {
      path,
      outcome: "no answer",
      detail: messageOf(error),
      evidence: undefined,
    };
  }
}
