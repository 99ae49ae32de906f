import { setImmediate } from "node:timers/promises";
import {
  enclosedFile,
  isAvoided,
  judge,
  judgeForOrder,
  kindName,
  type Verdict,
} from "../../../core/accountability/index.ts";
import {
  type Author,
  type Digest,
  fail,
  limits,
  ok,
  type PublicKey,
  type Result,
  toBase64,
} from "../../../core/base/index.ts";
import { type Network, nextEpoch } from "../../../core/committee/index.ts";
import type { Verifier } from "../../../core/crypto/index.ts";
import {
  type ConvictionRecord,
  isPardonable,
  keyOffences,
  messageKinds,
  nodeKeysOf,
  readPardon,
} from "../../../core/mirror/index.ts";
import {
  type Opinion,
  opinionIn,
  reasonText,
  type Statement,
} from "../../../core/opinion/index.ts";
import type { LoadedKey } from "../../../io/files/index.ts";
import type { BlobStore, StateStore } from "../../../io/ports/index.ts";
import type {
  ConvictionRow,
  EvidenceRow,
  OffenderRow,
  OpinionRow,
  OpinionsReport,
} from "../../shared/api/index.ts";
import type { Config } from "../config/index.ts";
import type { Role, WriterRole } from "../loop/index.ts";
import type { Archive } from "../store/index.ts";

/** Time for which signed opinions are reused, milliseconds. */
const signEveryMs = 1000;

interface EvidenceDeps {
  readonly network: Network;
  readonly verifier: Verifier;
  readonly nodeKey: LoadedKey;
  readonly config: Pick<Config, "moniker">;
  readonly archive: Archive;
  readonly store: {
    readonly state: Pick<StateStore, "get">;
    readonly blobs: Pick<BlobStore, "has">;
  };
  readonly takedowns: { isWithheldAnywhere(content: Digest): boolean };
  readonly role: Role;
  readonly writer: WriterRole | undefined;
  /** A reader's opinions on its sources. */
  readonly reader: { opinions(): readonly Omit<OpinionRow, "by">[] } | undefined;
}

/** Reports this host's opinions and its proofs of misbehaviour, and accepts proofs from others. */
export class EvidenceService {
  readonly #deps: EvidenceDeps;
  #signed: { readonly atMs: number; readonly wires: Promise<readonly string[]> } | undefined;

  constructor(deps: EvidenceDeps) {
    this.#deps = deps;
  }

  /** The host's own key. */
  get key(): PublicKey {
    return this.#deps.nodeKey.publicKey;
  }

  #describeHost(key: PublicKey): { readonly host: string; readonly role: "writer" | "reader" } {
    const writer = this.#deps.network.writers.find(({ nodeKey }) => nodeKey === key);
    return writer === undefined
      ? { host: key.slice(0, 16), role: "reader" }
      : { host: writer.name, role: "writer" };
  }

  #writerName(author: Author): string {
    return this.#deps.network.writers[author]?.name ?? String(author);
  }

  async report(): Promise<OpinionsReport> {
    const { config, network, role } = this.#deps;
    const { opinions, commit } = role.state;
    const writers = network.writers.map(({ name }) => name);
    const row = (by: Author): Record<string, Opinion> =>
      Object.fromEntries(
        network.writers
          .filter(({ index }) => index !== by)
          .map(({ index, name }) => [name, opinionIn(opinions, by, index)]),
      );
    const matrix = Object.fromEntries(network.writers.map(({ index, name }) => [name, row(index)]));
    return {
      version: 1,
      host: config.moniker,
      network: network.group,
      commit: commit.index,
      writers,
      matrix,
      reasons: [...opinions.values()]
        .filter(({ opinion }) => opinion !== "ok")
        .map((statement) => this.#opinionRow(statement)),
      own: this.#ownOpinions(),
      signed: await this.#signedOpinions(),
      convicted: this.#convictions(),
      keyOffenders: this.keyOffenders(),
      leaving: this.#leaving(),
    };
  }

  /** Names of the writers that the next epoch would not have, if it began now. */
  #leaving(): readonly string[] {
    const { network, role } = this.#deps;
    const { configuration, algorithms } = network;
    const { membership, convicted, tsMs, protocol } = role.state;
    const next = nextEpoch(membership, {
      configuration,
      algorithms,
      tsMs,
      protocol,
      convicted: nodeKeysOf(convicted, configuration),
    });
    if (!next.ok) return [];
    const staying = new Set(next.value.configuration.members.map(({ nodeKey }) => nodeKey));
    return network.writers.flatMap(({ name, nodeKey }) => (staying.has(nodeKey) ? [] : [name]));
  }

  #opinionRow({ by, about, opinion, reason }: Statement): OpinionRow {
    return {
      by: this.#writerName(by),
      about: this.#writerName(about),
      opinion,
      explained: reasonText(opinion, reason),
      code: reason.code,
      rounds: reason.rounds,
      sinceMs: reason.sinceMs,
    };
  }

  #ownOpinions(): readonly OpinionRow[] {
    const { writer, reader, config } = this.#deps;
    const { moniker } = config;
    if (reader !== undefined) return reader.opinions().map((row) => ({ by: moniker, ...row }));
    return (writer?.vitals.opinions ?? []).map(({ about, opinion, reason }) => ({
      by: moniker,
      about: this.#writerName(about),
      opinion,
      explained: reasonText(opinion, reason),
      code: reason.code,
      rounds: reason.rounds,
      sinceMs: reason.sinceMs,
    }));
  }

  /** Signs the current opinions, at most once in {@link signEveryMs}, however many clients request them. */
  #signedOpinions(): Promise<readonly string[]> {
    const nowMs = performance.now();
    if (this.#signed === undefined || nowMs >= this.#signed.atMs + signEveryMs) {
      const statements = this.#deps.writer?.statements() ?? Promise.resolve([]);
      const wires = statements.then((all) => all.map(({ wire }) => toBase64(wire)));
      this.#signed = { atMs: nowMs, wires };
    }
    return this.#signed.wires;
  }

  #convictions(): readonly ConvictionRow[] {
    const rows: ConvictionRow[] = [];
    for (const [key, record] of this.#deps.archive.convictions())
      rows.push({
        key,
        ...this.#describeHost(key),
        ...convictionFields(record, this.#deps.network),
      });
    return rows;
  }

  /** The writers that sent a false message about a threshold key in this epoch, and were not pardoned. */
  keyOffenders(): readonly OffenderRow[] {
    const { network, role } = this.#deps;
    return keyOffences(role.state.thresholdKeys).flatMap(({ nodeKey, key, epoch, evidence }) =>
      epoch === network.epoch && evidence !== undefined
        ? [{ host: this.#describeHost(nodeKey).host, key: nodeKey, thresholdKey: key, evidence }]
        : [],
    );
  }

  /** The number of hosts that are convicted, for whatever reason, and not pardoned. */
  get convictedCount(): number {
    return [...this.#deps.archive.convictions()].filter(([, { pardon }]) => pardon === "").length;
  }

  /**
   * Lists the first few convictions for which clients should avoid a host. `opinions.json` has all. Writers come first,
   * since anybody can invent readers.
   */
  avoided(): readonly { readonly key: PublicKey; readonly evidence: Digest }[] {
    const { archive, network } = this.#deps;
    const rows = new Map<PublicKey, Digest>();
    const add = (key: PublicKey, record: ConvictionRecord | undefined): void => {
      if (record !== undefined && isAvoided(record)) rows.set(key, record.evidence);
    };
    for (const { nodeKey } of network.writers) add(nodeKey, archive.conviction(nodeKey));
    for (const [key, record] of archive.convictions()) {
      if (rows.size >= limits.committeeWritersMax) break;
      add(key, record);
    }
    return [...rows].map(([key, evidence]) => ({ key, evidence }));
  }

  /** Ordered proof → its row; `undefined` if it does not verify. Bound: the proofs in the archive. */
  #rows = new Map<Digest, EvidenceRow | undefined>();
  #listing: Promise<readonly EvidenceRow[]> | undefined;

  /** Lists all proofs. Concurrent requests share one pass. */
  evidence(): Promise<readonly EvidenceRow[]> {
    this.#listing ??= this.#list().finally(() => {
      this.#listing = undefined;
    });
    return this.#listing;
  }

  #verificationContext(): Parameters<typeof judge>[1] {
    return { network: this.#deps.network, verifier: this.#deps.verifier };
  }

  /** Verifies each ordered proof once, and lets other work run in between. */
  async #list(): Promise<readonly EvidenceRow[]> {
    const { archive, writer } = this.#deps;
    const ids = archive.evidenceIds();
    for (const id of ids) {
      if (this.#rows.has(id)) continue;
      await setImmediate();
      const wire = archive.evidenceById(id);
      const verdict = wire && judge(wire, this.#verificationContext());
      this.#rows.set(id, verdict?.ok ? this.#evidenceRow(verdict.value, "ordered") : undefined);
    }
    this.#rows = new Map(ids.map((id) => [id, this.#rows.get(id)]));
    const pending = (writer?.pendingEvidence ?? []).filter(({ id }) => !this.#rows.has(id));
    return [
      ...[...this.#rows.values()].filter((row) => row !== undefined),
      ...pending.map((verdict) => this.#evidenceRow(verdict, "found")),
    ];
  }

  #evidenceRow(verdict: Verdict, state: EvidenceRow["state"]): EvidenceRow {
    const { id, kind, culprit, detail, wire } = verdict;
    const { host } = this.#describeHost(culprit);
    return { id, kind, host, key: culprit, detail, bytes: wire.length, state };
  }

  /** Returns a proof. Error codes: NOT_FOUND, TAKEN_DOWN. */
  proof(id: Digest): Result<Uint8Array> {
    const { archive, network, store, takedowns, writer } = this.#deps;
    const wire =
      archive.evidenceById(id) ??
      writer?.pendingEvidence.find((verdict) => verdict.id === id)?.wire;
    if (wire === undefined) return fail("NOT_FOUND", "this host has no such evidence");
    const file = enclosedFile(wire, network);
    return file !== undefined && takedowns.isWithheldAnywhere(file) && !store.blobs.has(file)
      ? fail("TAKEN_DOWN", "the proof contains a file that was taken down")
      : ok(wire);
  }

  /** Accepts a proof from a client. Resolves once the writer has stored it. */
  async submit(
    wire: Uint8Array,
  ): Promise<Result<{ readonly id: Digest; readonly detail: string }>> {
    const { writer } = this.#deps;
    if (writer === undefined)
      return fail("NOT_A_WRITER", "this host is a reader; send the evidence to a writer");
    if (!(wire instanceof Uint8Array) || wire.length === 0)
      return fail("BAD_REQUEST", "expected the evidence as an application/octet-stream body");
    const verdict = judgeForOrder(wire, {
      ...this.#verificationContext(),
      ordered: { protocol: writer.state.protocol, tsMs: Infinity },
    });
    if (!verdict.ok) return verdict;
    // Anybody can sign a false response with a new key, and nothing that is ordered can be erased.
    const file = enclosedFile(wire, this.#deps.network);
    if (file !== undefined && !this.#deps.store.blobs.has(file))
      return fail("NOT_ORDERABLE", "the proof contains a file that this writer does not serve");
    const stored = await writer.pushDurably({ type: "evidence", wire: Uint8Array.from(wire) });
    if (!stored.ok) return stored;
    if (writer.lacksEvidence(verdict.value))
      return fail("BUSY", "too many proofs against non-writers wait to be ordered; retry later");
    return ok({ id: verdict.value.id, detail: verdict.value.detail });
  }

  pardon(wire: Uint8Array): Result<{ readonly id: Digest }> {
    const { network, verifier, store, role } = this.#deps;
    const parsed = readPardon(wire, network.group, verifier);
    if (!parsed.ok) return parsed;
    const { administrator, culprit, evidence } = parsed.value.record;
    if (!role.state.policy.administrators.includes(administrator))
      return fail("NOT_PERMITTED", "the key is not an administrator's");
    const get = (key: string): Uint8Array | undefined => store.state.get(key);
    if (!isPardonable({ culprit, evidence }, { state: role.state, get }))
      return fail(
        "NOTHING_TO_PARDON",
        "the host is not convicted, is pardoned already, or a later proof convicts it",
      );
    if (network.configuration.threshold > 1)
      return fail(
        "TOO_FEW_SIGNATURES",
        "this network needs the signatures of several administrators",
      );
    const ordered = role.order(messageKinds.pardon, wire);
    return ordered.ok ? ok({ id: parsed.value.id }) : ordered;
  }

  /** Sets the operator's opinion on another writer; `undefined` withdraws it. Error codes: NOT_A_WRITER, UNKNOWN_WRITER. */
  setOpinion(name: string, opinion: Opinion | undefined): Result<void> {
    const about = this.#deps.network.writers.find((writer) => writer.name === name);
    if (this.#deps.writer === undefined) return fail("NOT_A_WRITER", "this host is a reader");
    if (about === undefined || about.name === this.#deps.config.moniker)
      return fail("UNKNOWN_WRITER", `${name} is not another writer of this network`);
    this.#deps.writer.push({ type: "operator-opinion", about: about.index, opinion });
    return ok(undefined);
  }
}

function convictionFields(
  record: ConvictionRecord,
  network: Network,
): Pick<ConvictionRow, "kind" | "count" | "evidence" | "tsMs" | "pardon"> {
  const { misbehaviourCode, count, evidence, tsMs, pardon } = record;
  return { kind: kindName(network, misbehaviourCode), count, evidence, tsMs, pardon };
}
