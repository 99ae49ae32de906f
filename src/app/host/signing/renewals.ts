import { hasRule, messageOf, type PublicKey, type Steps } from "../../../core/base/index.ts";
import { sha256 } from "../../../core/crypto/index.ts";
import {
  type Change,
  fingerprint,
  type KeyRule,
  type Leaf,
  lookup,
  rulesForPath,
  signatureFilePaths,
  signingRules,
  streamLeaves,
  timeResets,
  writeRule,
} from "../../../core/mirror/index.ts";
import type { UnsignedReport } from "../../shared/api/index.ts";
import { FairQueue, runInSlices } from "../../shared/async/index.ts";
import {
  CancelledError,
  type ContentHashes,
  isUnsignable,
  type Signing,
  signFiles,
  signingWeight,
} from "../../shared/signatures/index.ts";
import { DueGroups } from "./due-groups.ts";
import { LiveTree } from "./live-tree.ts";
import { type Attempt, type Obstacle, RenewalSchedule } from "./renewal-schedule.ts";
import { dayMs, SignatureStatus, type UnsignedFile } from "./signature-status.ts";
import type { SignerDeps } from "./signer-deps.ts";
import { StaleTrees } from "./stale-trees.ts";
import type { FileSigningDeps, ThresholdPublisher } from "./threshold-publisher.ts";

/** The timeout for signing one group, milliseconds. */
const timeoutMs = 120_000;
/** Updates that are signed concurrently, and the passes over a tree until all its files must be signed. */
const updatesAtOnce = 8;
const passesMax = 5;
/** Files that are examined in one batch, and unsigned files that one pass collects. */
const coveredAtOnce = 10_000;
const dueMax = 100_000;
/** A file with a long path or link target counts as several. */
const weightOf = ({ path, leaf }: UnsignedFile): number =>
  Math.ceil((path.length + (leaf.kind === "link" ? leaf.target.length : 0)) / 128);
const filesPerStep = 1000;
/** A file, and the signing rules that match it. */
interface CoveredFile {
  readonly path: string;
  readonly leaf: Leaf;
  readonly rules: readonly KeyRule[];
}

/** The files of a tree whose first rule names `key`; all its files if there is no key. */
interface Job {
  readonly tree: string;
  readonly key: PublicKey | undefined;
  /** All rules of the tree. */
  readonly rules: readonly KeyRule[];
}

/** Whether signatures expire under a rule, or its files may be published unsigned. */
const isDaily = ({ days, timeoutS }: KeyRule["rule"]): boolean => (days ?? timeoutS) !== undefined;

/**
 * Signs files that are already published: those that a new rule matches, and, every day, those whose signatures expire.
 * Expiry makes apt reject a mirror that serves an old state. A day begins at midnight UTC in order time.
 *
 * All writers must request the same signatures, although each sees the tree at a different moment. So files are signed
 * in groups derived from their paths, and a file that changes disturbs only its own group. Each key has its own groups
 * and retries, since the publishers under different keys need not trust each other.
 */
export class Renewals {
  readonly #deps: SignerDeps;
  readonly #signing: Signing;
  readonly #publisher: ThresholdPublisher;
  readonly #hashes: ContentHashes;
  readonly #stale: StaleTrees;
  readonly #status: SignatureStatus;
  /** Bound: one per signing rule. */
  readonly #jobs = new Map<string, { readonly tree: string; readonly schedule: RenewalSchedule }>();
  /** The trees of one key are signed one after the other. A tree that waits for other writers delays no other key. */
  readonly #trees = new FairQueue<PublicKey | undefined>(1);

  constructor(deps: SignerDeps, { signing, publisher, hashes }: FileSigningDeps) {
    this.#deps = deps;
    this.#hashes = hashes;
    this.#status = new SignatureStatus(deps, signing);
    this.#stale = new StaleTrees(deps);
    this.#signing = signing;
    this.#publisher = publisher;
  }

  get #rules(): readonly KeyRule[] {
    return signingRules(this.#deps.role.state.policy).filter(({ key }) =>
      this.#signing.keys.has(key),
    );
  }

  #rulesOf(tree: string): readonly KeyRule[] {
    return this.#rules.filter(({ rule }) => rule.tree === tree);
  }

  poll(): void {
    const day = Math.floor(this.#signing.nowMs / dayMs);
    const rules = this.#rules;
    // Signatures that expire come first.
    const isUrgent = ({ rule }: KeyRule): number => Number(rule.days !== undefined);
    const sorted = rules.toSorted((a, b) => isUrgent(b) - isUrgent(a));
    const { state } = this.#deps.role;
    const isPerKey = hasRule("guardedRenewals", state);
    const names = new Set<string>();
    const stale = this.#stale.take([...new Set(rules.map(({ rule }) => rule.tree))], day);
    for (const { key, rule } of sorted) {
      const { tree } = rule;
      const name = isPerKey ? `${tree} ${key}` : tree;
      if (names.has(name)) continue;
      names.add(name);
      // Earlier releases would not join in a further scan.
      const now = {
        day,
        isStale: isPerKey && stale.has(tree),
        hasTimedOut: stale.get(tree) === "timed-out",
      };
      this.#pollJob(
        name,
        { tree, key: isPerKey ? key : undefined, rules: this.#rulesOf(tree) },
        now,
      );
    }
    for (const [name, { schedule }] of this.#jobs)
      if (!names.has(name) && this.#jobs.delete(name)) schedule.cancel();
  }

  #pollJob(
    name: string,
    job: Job,
    {
      day,
      isStale,
      hasTimedOut,
    }: { readonly day: number; readonly isStale: boolean; readonly hasTimedOut: boolean },
  ): void {
    const inputs = job.rules.map(({ key, rule }) =>
      [key, writeRule(rule), ...(isDaily(rule) ? [day] : [])].join(" "),
    );
    const schedule = this.#jobs.get(name)?.schedule ?? new RenewalSchedule(this.#signing);
    this.#jobs.set(name, { tree: job.tree, schedule });
    if (hasTimedOut) schedule.markTimedOut();
    if (isStale) schedule.markStale();
    const resets = timeResets((key) => this.#deps.store.state.get(key)).length;
    const now = { inputs: [...inputs, resets].join("\n"), day, trees: this.#deps.role.state.trees };
    schedule.poll(now, (attempt) => this.#run(job, attempt));
  }

  /** For each tree and key, a published file that this host could not get signed. */
  get unsigned(): readonly UnsignedReport[] {
    return [...this.#jobs.values()].flatMap(({ tree, schedule: { obstacle } }) =>
      obstacle === undefined ? [] : [{ tree, path: obstacle.path, reason: obstacle.reason }],
    );
  }

  /** The trees that may have unsigned files besides those. */
  get unchecked(): readonly string[] {
    return [
      ...new Set(
        [...this.#jobs.values()].flatMap(({ tree, schedule }) =>
          schedule.isUnchecked ? tree : [],
        ),
      ),
    ];
  }

  async #run(job: Job, attempt: Attempt): Promise<boolean> {
    try {
      await this.#trees.run(job.key ?? job.rules[0]?.key, 1, () => this.#signTree(job, attempt));
      return true;
    } catch (error) {
      const reason = messageOf(error);
      if (!attempt.obstacles.some(({ kind }) => kind === "transient"))
        attempt.note({ path: "", reason, kind: "transient", isCurrent: () => true });
      this.#deps.log.warn(
        { tree: job.tree, reason },
        "cannot sign all published files of the tree; retrying later",
      );
      return false;
    }
  }

  /** Leaves a file out of this attempt. The obstacle lasts while the file and its signature are unchanged. */
  #skip(
    file: UnsignedFile,
    attempt: Attempt,
    { reason, kind, isCurrent = () => true }: Pick<Obstacle, "reason" | "kind"> & Partial<Obstacle>,
  ): void {
    const { path, keyRule, signatureFiles } = file;
    const { tree } = keyRule.rule;
    const liveTree = new LiveTree(this.#deps, tree);
    for (const [watched, leaf] of [...signatureFiles, [path, file.leaf] as const])
      liveTree.expect(watched, leaf);
    attempt.skipped.add(skipKey(file));
    attempt.note({ path, reason, kind, isCurrent: () => liveTree.isUnchanged && isCurrent() });
    if (kind !== "intended") this.#deps.log.warn({ tree, path, reason }, "cannot sign a file");
  }

  async #signTree(job: Job, attempt: Attempt): Promise<void> {
    const { tree } = job;
    for (let [pass, lastSignedGroup] = [0, ""]; pass < passesMax && !attempt.isObsolete();) {
      const { groups, lastGroup } = await this.#findUnsigned(job, attempt);
      const names = [...groups.keys()].sort();
      const [first] = names;
      if (first === undefined || attempt.isObsolete()) return;
      // A group that was signed and is due again has changed meanwhile.
      if (first <= lastSignedGroup) pass++;
      lastSignedGroup = lastGroup;
      const queue = new FairQueue<string>(updatesAtOnce);
      const signing = names.map((name) => {
        const files = groups.get(name) ?? [];
        const weight = Math.floor(files.reduce((sum, file) => sum + signingWeight(file), 1));
        return queue.run(tree, weight, () => this.#sign(tree, files, attempt));
      });
      await Promise.all(signing);
    }
    if (!attempt.isObsolete())
      throw new CancelledError(`files of ${tree} keep changing while they are signed`);
  }

  /**
   * Finds the files of a tree that lack a signature: all of them, or those of the first groups if there are very many.
   */
  async #findUnsigned(
    { tree, key, rules }: Job,
    attempt: Attempt,
  ): Promise<DueGroups<UnsignedFile>> {
    const { archive, role } = this.#deps;
    const due = new DueGroups<UnsignedFile>(dueMax, weightOf);
    const root = lookup(archive.directories, role.state.trees, [tree]);
    if (root?.kind !== "directory") return due;
    const leaves = streamLeaves(archive.directories, root.root);
    for (;;) {
      const covered = await runInSlices(nextCovered(leaves, rules));
      if (covered.length === 0 || attempt.isObsolete()) return due;
      for (const file of covered)
        if ((key === undefined || key === file.rules[0]?.key) && due.accepts(file.path))
          due.add(file.path, await this.#missingSignatures(tree, file, attempt));
    }
  }

  async #missingSignatures(
    tree: string,
    { path, leaf, rules }: CoveredFile,
    attempt: Attempt,
  ): Promise<readonly UnsignedFile[]> {
    const liveTree = new LiveTree(this.#deps, tree);
    const all = rules.flatMap((keyRule): readonly UnsignedFile[] => {
      if (attempt.skipped.has(skipKey({ path, leaf, keyRule }))) return [];
      const signatureFiles = new Map(
        signaturePaths(path, keyRule).map((signaturePath) => [
          signaturePath,
          liveTree.leafAt(signaturePath),
        ]),
      );
      const file = { path, leaf, keyRule, signatureFiles };
      const obstacle = this.#status.findObstacle(liveTree, file);
      if (obstacle === undefined) return [file];
      this.#skip(file, attempt, obstacle);
      return [];
    });
    if (leaf.kind === "link")
      return all.filter((link) =>
        this.#status.lacksLinks(liveTree, link, {
          target: leaf.target,
          rules: this.#rulesOf(tree),
        }),
      );
    const due: UnsignedFile[] = [];
    for (const file of all)
      try {
        if (!(await this.#status.isSigned(liveTree, file, attempt.day))) due.push(file);
      } catch (error) {
        const reason = `its signature is unreadable: ${messageOf(error)}`;
        this.#skip(file, attempt, { reason, kind: "transient" });
      }
    // Under a rule with a timeout, the file itself is republished, so all its signatures must be renewed.
    return due.some(({ keyRule }) => keyRule.rule.timeoutS !== undefined) ? all : due;
  }

  /** Signs a group of files with one update. */
  async #sign(tree: string, due: readonly UnsignedFile[], attempt: Attempt): Promise<void> {
    if (attempt.isObsolete()) return;
    const [[signaturePath = ""] = []] = due[0]?.signatureFiles ?? [];
    const liveTree = new LiveTree(this.#deps, tree);
    const beforeMs = liveTree.changedMs(signaturePath);
    for (const { path, leaf } of due) liveTree.expect(path, leaf);
    let deadlineMs = Number.POSITIVE_INFINITY;
    const isTimedOut = (): boolean => performance.now() > deadlineMs;
    const isCancelled = (): boolean =>
      liveTree.changedMs(signaturePath) !== beforeMs ||
      !liveTree.isUnchanged ||
      attempt.isObsolete() ||
      isTimedOut();
    // Local work has no timeout. Every wait for other writers has one, since they may never request the same.
    const onWaiting = (): void => {
      deadlineMs = performance.now() + timeoutMs;
    };
    await this.#publish(tree, due, attempt.day, isCancelled, onWaiting).catch((error: unknown) => {
      if (!(error instanceof CancelledError))
        return this.#signSeparately(error, tree, due, attempt);
      if (!isTimedOut()) return undefined;
      const reason = "too few writers requested its signature in time";
      for (const file of due.slice(0, 1)) this.#skip(file, attempt, { reason, kind: "transient" });
      throw error;
    });
  }

  /** Signs the files of a group one by one, because one of them cannot be signed. */
  async #signSeparately(
    error: unknown,
    tree: string,
    due: readonly UnsignedFile[],
    attempt: Attempt,
  ): Promise<void> {
    const [first, ...others] = due;
    if (others.length > 0) {
      for (const file of due) await this.#sign(tree, [file], attempt);
      return;
    }
    const kind = isUnsignable(error) ? "final" : "transient";
    if (first !== undefined) this.#skip(first, attempt, { reason: messageOf(error), kind });
  }

  /**
   * Whether a file can change while its signatures stay as they are. The update must then name the file, since a faulty
   * writer can send the last signature share much later.
   */
  #mayChangeUnnoticed({ keyRule, signatureFiles }: UnsignedFile): boolean {
    if (keyRule.rule.timeoutS !== undefined) return true;
    const isFirst = [...signatureFiles].every(([, existing]) => existing === undefined);
    return isFirst && hasRule("guardedRenewals", this.#deps.role.state);
  }

  async #publish(
    tree: string,
    due: readonly UnsignedFile[],
    day: number,
    isCancelled: () => boolean,
    onWaiting: () => void,
  ): Promise<void> {
    const files = new Map<string, UnsignedFile[]>();
    for (const file of due) files.set(file.path, [...(files.get(file.path) ?? []), file]);
    const liveTree = new LiveTree(this.#deps, tree);
    const signed = await signFiles(
      [...files].map(([path, [file]]) => ({ path, leaf: file?.leaf, expect: "anything" })),
      {
        rulesOn: (path) => files.get(path)?.map(({ keyRule }) => keyRule) ?? [],
        keys: this.#signing.keys,
        rules: this.#rulesOf(tree),
        protocol: this.#deps.role.state.protocol,
        signatureTimeS: (path) => {
          const isDated = files.get(path)?.some(({ keyRule }) => keyRule.rule.days !== undefined);
          return this.#signatureTimeS(tree, liveTree.changedMs(path), isDated ? day : 0);
        },
        leafAt: (path) => liveTree.leafAt(path),
        isCancelled,
        blobs: this.#deps.store.blobs,
        hashes: this.#hashes,
        schedule: (step) => step(),
        sign: (name, messages) => {
          onWaiting();
          return this.#signing.signMany(name, messages, isCancelled);
        },
      },
    );
    const before = new Map(due.flatMap((file) => [...file.signatureFiles]));
    const changes = signed.changes.flatMap((change): readonly Change[] => {
      const fileEntries = files.get(change.path);
      const [source] = fileEntries ?? [];
      if (source !== undefined && change.leaf === source.leaf)
        return fileEntries?.some((file) => this.#mayChangeUnnoticed(file))
          ? [{ ...change, expect: fingerprint(source.leaf) }]
          : [];
      const existing = before.get(change.path);
      if (existing === undefined && change.leaf === undefined) return [];
      return [{ ...change, expect: existing === undefined ? "absent" : fingerprint(existing) }];
    });
    const [publisherKey] = due.map((file): PublicKey => file.keyRule.key);
    if (changes.length === 0 || publisherKey === undefined) return;
    // The same signatures may have been published and removed before, so the nonce includes the time of the last
    // change. Where writers may have dropped that time for an absent file, the nonce skips finished updates instead.
    const skipsFinished = hasRule("snapshotsWithoutHistory", this.#deps.role.state);
    const names = changes.map(({ path, leaf, expect }) => {
      const changedMs = skipsFinished && expect === "absent" ? 0 : liveTree.changedMs(path);
      return [path, changedMs, leaf && fingerprint(leaf)].join(" ");
    });
    const nonce = sha256(Buffer.from([tree, ...names].join("\n"))).slice(0, 32);
    const publication = {
      tree,
      baseHeight: 0,
      nonce,
      skipsFinished,
      signed: { ...signed, changes },
      publisherKey,
      isCancelled,
      onStored: onWaiting,
    };
    await this.#publisher.publish(publication);
  }

  /**
   * The signature time, equal on every writer: the latest of the start of the day, the file's change and the creation
   * of the tree's keys. Before protocol version 5, all keys count.
   */
  #signatureTimeS(tree: string, changedMs: number, day: number): number {
    const { keys } = this.#signing;
    const counted = hasRule("renewalDates", this.#deps.role.state)
      ? this.#rulesOf(tree).map(({ key }) => key)
      : [...keys.keys()];
    const createdTimes = counted.flatMap((key) => keys.get(key)?.createdS ?? []);
    return Math.max((day * dayMs) / 1000, Math.ceil(changedMs / 1000), ...createdTimes);
  }
}

const skipKey = ({ path, leaf, keyRule }: Omit<UnsignedFile, "signatureFiles">): string =>
  `${keyRule.rule.form} ${fingerprint(leaf)} ${path}`;

/** The paths that hold a file's signatures: files beside it, or the file itself. */
function signaturePaths(path: string, { rule }: KeyRule): readonly string[] {
  const beside = signatureFilePaths(rule.form, path);
  return beside.length === 0 ? [path] : beside;
}

/** Collects the next files from `leaves` that match a rule. */
function* nextCovered(
  leaves: Iterator<{ readonly path: string; readonly leaf: Leaf }>,
  rules: readonly KeyRule[],
): Steps<readonly CoveredFile[]> {
  const files: CoveredFile[] = [];
  let count = 0;
  for (let next = leaves.next(); next.done !== true; next = leaves.next()) {
    const { path, leaf } = next.value;
    if (++count % filesPerStep === 0) yield filesPerStep;
    const matching = rulesForPath(rules, path);
    if (matching.length > 0) files.push({ path, leaf, rules: matching });
    if (files.length === coveredAtOnce) break;
  }
  return files;
}
