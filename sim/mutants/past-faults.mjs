// Faults of catching up and ordering that were once fixed, planted again to show what random seeds find without a
// scenario. Where the faulty code has been replaced, the edit gives its successor a similar fault. `worlds` are the kinds
// of seeds that run the code. `mutants.mjs` describes the other fields.
const absences = ["pbft", "collector"].map((consensus) => ({
  epochs: true,
  stress: true,
  consensus,
}));
const dagAbsences = [{ epochs: true, stress: true, consensus: "dag" }];
const dag = [{ stress: true }];
const voting = [{ consensus: "pbft" }, { consensus: "collector" }];

export const pastFaults = [
  // ── a claim is believed ──
  {
    file: "core/dag/participant.js",
    find: "reported[this.#config.rule.f]",
    put: "reported[0]",
    says: "past fault 58500a6f: a claim to be ahead keeps a writer from signing",
    test: "core/replica/writer-host",
    worlds: dag,
  },
  {
    file: "core/sync/snapshot-transfers.js",
    find: "fill(missing.values(), bytesMax, () => true)",
    put: "[]",
    says: "past fault 5a511180: a slow source keeps the requests for pieces",
    test: "core/sync/snapshots",
    worlds: absences,
  },
  {
    file: "core/sync/sync-loop.js",
    find: "let wakeMs = Number.POSITIVE_INFINITY;",
    put: 'let wakeMs = Infinity; if ([...this.#open.values()].some(({ item }) => item.kind === "hops")) return wakeMs;',
    says: "past fault b103c1e4: one source that trickles hops holds up a start",
    test: "core/sync/visits",
    worlds: absences,
  },
  // ── something is tried only once, or after one event ──
  {
    file: "core/pipelined-pbft/participant.js",
    find: "this.#repeatRequest(monotonicMs);",
    put: "",
    says: "past fault 745dbb34: a dropped request is never repeated",
    test: "core/pipelined-pbft/faulty-primary",
    worlds: voting,
  },
  {
    file: "core/sync/visit.js",
    find: 'case "hops":',
    put: 'case "hops": if (visit.outcomes.get("batches")?.code !== "OTHER_EPOCH") return undefined;',
    says: "past fault 5a511180: dropped history does not start a fetch of hops",
    test: "core/sync/visits",
    worlds: absences,
  },
  {
    file: "app/host/committee/hop-pusher.js",
    find: "hops.length > 0",
    put: "false",
    says: "past fault 334e7d48: a returning writer depends on gossip",
    test: "walk/dropped-history",
    worlds: absences,
  },
  // ── slow lines ──
  {
    file: "app/host/sync/catch-up.js",
    find: "deadlineMs: noDeadlineMs",
    put: "deadlineMs: 30_000",
    and: ["core/sync/pace.js", "firstBytes = 128 * 1024", "firstBytes = limits.syncBytesMax"],
    says: "past fault db089ada: commits have a fixed deadline",
    test: "sim/catch-up",
    title: "takes minutes",
    worlds: absences,
  },
  {
    file: "core/broadcast/request-windows.js",
    find: "window.open < this.#size",
    put: "true",
    and: [
      ["core/sync/pace.js", "most: 30_000", "most: 3000"],
      ["core/sync/sync-loop.js", "committee: f + c + 1,", "committee: Infinity,"],
      ["core/sync/sync-loop.js", "!isVisited(one) && !this.#isSending(one)", "true"],
    ].flat(),
    says: "past fault dd2e854f: retries for blocks and commits fill a slow line",
    test: "core/broadcast/request-windows",
    worlds: dagAbsences,
  },
  {
    file: "core/pipelined-pbft/participant.js",
    find: "this.#synchroniser.settleRequest(peer);",
    put: ";",
    says: "past fault eb7711a6: request windows starve pbft",
    test: "core/pipelined-pbft/pbft-requests",
    worlds: voting,
  },
  {
    file: "core/dag/admission.js",
    find: "return [];",
    put: ";",
    and: [
      "core/dag/participant.js",
      "[this.#isFarBehind, this.#reachable]",
      "[false, this.#reachable]",
    ],
    says: "past fault 09828743: a lagging writer fetches blocks that it drops",
    test: "core/dag/inventories",
    worlds: dagAbsences,
  },
  // ── ancestors of blocks ──
  {
    file: "app/host/store/log/log-index.js",
    find: "this.#lastBatch = position;",
    put: "",
    says: "past fault 5cb157e5: a restart omits a commit whose blocks are below the horizon",
    test: "app/store/log-index",
    worlds: dag,
  },
  {
    file: "core/dag/machine.js",
    find: "this.round <= this.horizon + 1",
    put: "this.round <= this.horizon",
    says: "past fault eda4dfe6: a writer proposes on pruned parents",
    test: "core/dag/long-stall",
    worlds: dag,
  },
];
