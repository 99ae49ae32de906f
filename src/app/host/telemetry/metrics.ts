import { Counter, collectDefaultMetrics, Gauge, Histogram, Registry } from "prom-client";
import { TreeTraffic } from "./tree-traffic.ts";

interface MetricFactories {
  readonly gauge: (name: string, help: string, labelNames?: string[]) => Gauge;
  readonly counter: (name: string, help: string, labelNames?: string[]) => Counter;
}

/** Most sources that get a label of their own. */
const labelledMax = 256;

/**
 * Limits the cardinality of source labels. Untrusted hosts can have any number of URLs, and a metric never drops a
 * label, so only the first sources get a label each. All others share one.
 */
class SourceLabels {
  /** Bound: `labelledMax` (256) URLs; never removed, like the labels themselves. */
  readonly #labelled = new Set<string>();

  labelFor(url: string): string {
    if (this.#labelled.size < labelledMax) this.#labelled.add(url);
    return this.#labelled.has(url) ? url : "others";
  }
}

/** A counter that mirrors a total kept by another component. It falls only when that component restarts. */
class MirroredCounter extends Counter {
  set(total: number): void {
    this.reset();
    this.inc(total);
  }
}

/**
 * Milliseconds between two samples of the event loop. With the default of ten, sampling is most of an idle host's work.
 */
const sampleMs = 250;

/**
 * Corrects the lags that the library reports. They include the sampling interval, and are meaningless without a sample.
 */
function correctEventLoopLags(registry: Registry): void {
  for (const statistic of ["min", "max", "mean", "p50", "p90", "p99"]) {
    const gauge = registry.getSingleMetric(`nodejs_eventloop_lag_${statistic}_seconds`);
    if (!(gauge instanceof Gauge)) continue;
    const set = gauge.set.bind(gauge) as (labels: object, seconds: number) => void;
    const setCorrected = (labels: object, seconds: number): void => {
      const lag = seconds - sampleMs / 1000;
      set(labels, lag > 0 && lag < 1e6 ? lag : 0);
    };
    Object.assign(gauge, { set: setCorrected });
  }
}

/**
 * Keeps the names of earlier releases whose suffix contradicts their type, because dashboards use them. Prometheus has
 * no naming rules for untyped metrics.
 */
function keepDeprecatedNames(registry: Registry): void {
  const sentBytes = new Gauge({
    name: "smalti_link_sent_bytes",
    help: "Deprecated name of smalti_link_sent_bytes_total",
    registers: [registry],
    async collect(): Promise<void> {
      const total = await registry.getSingleMetric("smalti_link_sent_bytes_total")?.get();
      this.set(total?.values[0]?.value ?? 0);
    },
  });
  const nodeTotals = ["handles", "requests", "resources"].flatMap(
    (kind) => registry.getSingleMetric(`nodejs_active_${kind}_total`) ?? [],
  );
  for (const metric of [sentBytes, ...nodeTotals]) Object.assign(metric, { type: "untyped" });
}

/** Creates the metrics of a host. `docs/reference/metrics.md` lists them. */
export function createMetrics() {
  const registry = new Registry();
  collectDefaultMetrics({ register: registry, eventLoopMonitoringPrecision: sampleMs });
  correctEventLoopLags(registry);
  keepDeprecatedNames(registry);
  const registers = [registry];
  const gauge = (name: string, help: string, labelNames: string[] = []) =>
    new Gauge({ name: `smalti_${name}`, help, labelNames, registers });
  const counter = (name: string, help: string, labelNames: string[] = []) =>
    new Counter({ name: `smalti_${name}`, help, labelNames, registers });
  return {
    registry,
    sources: new SourceLabels(),
    height: gauge("height", "Newest height that this host serves"),
    protocol: gauge("protocol_version", "Protocol version of the epoch"),
    upgradeRequired: gauge("upgrade_required", "1 while this release is too old for the network"),
    round: gauge("consensus_round", "Last decided batch, or the current round of the DAG"),
    view: gauge(
      "consensus_view",
      "Failed rounds of the current batch of PBFT, or the view of the collector",
    ),
    commit: gauge("consensus_commit", "Commits that this host has executed"),
    quorumCommit: gauge(
      "consensus_quorum_commit",
      "Newest commit that at least one honest writer has reached",
    ),
    messages: gauge("broadcast_messages", "Application messages ordered since the genesis"),
    /** Set by writers only, because a reader never signs. */
    signing: gauge("consensus_signing", "1 while this host signs blocks", ["role"]),
    ...linkMetrics({ gauge, counter }, registers),
    clockAhead: gauge(
      "clock_ahead_seconds",
      "How far a writer's clock is ahead of most other writers' clocks, seconds",
      ["writer"],
    ),
    pendingBytes: gauge("pool_bytes", "Bytes of payload waiting to be proposed"),
    waitingBlocks: gauge("waiting_blocks", "Blocks waiting for missing parents"),
    graphBlocks: gauge("graph_blocks", "Blocks in memory, above the garbage-collection round"),
    backlog: gauge("execution_backlog", "Batches accepted and not executed yet"),
    pendingUpdates: gauge("pending_updates", "Updates accepted and not yet published or rejected"),
    ...healthMetrics({ gauge }),
    ...httpMetrics({ counter }, registers),
    logSize: gauge("log_size", "Leaves of the certified transparency log"),
    dropped: counter("dropped_total", "Inputs that were dropped, by error code", ["code"]),
    orderedBytes: counter("ordered_bytes_total", "Bytes of ordered messages, by writer", [
      "writer",
    ]),
    ignored: counter("execution_ignored_total", "Ordered messages that had no effect, by writer", [
      "writer",
    ]),
    skipped: counter(
      "execution_skips_total",
      "Parts of batches that execution skipped because of a bug",
    ),
    shareFaults: counter(
      "share_faults_total",
      "False messages of writers about their shares of threshold keys and embargoes",
    ),
    snapshotMissing: gauge(
      "state_snapshot_missing",
      "1 if this host failed to make the state snapshot of the current epoch",
    ),
    gcDeleted: counter(
      "gc_deleted_total",
      "Blobs removed because no retained height references them",
    ),
    gcSeconds: gauge("gc_duration_seconds", "Duration of the last garbage collection, seconds"),
    evidence: counter("evidence_total", "Proven cases of misbehaviour", ["kind", "offender"]),
    ...accountabilityMetrics({ gauge, counter }),
    verifyFailures: counter(
      "verify_failures_total",
      "Responses from sources that failed verification",
      ["peer", "kind"],
    ),
    syncBytes: counter("sync_bytes_total", "Bytes of content fetched", ["peer"]),
    syncSeconds: new Histogram({
      name: "smalti_wal_fsync_seconds",
      help: "Time to sync the write-ahead log and the guard (last-signed record), seconds",
      buckets: [0.0002, 0.0005, 0.001, 0.002, 0.005, 0.01, 0.05, 0.2, 1],
      registers,
    }),
  };
}

/** The metrics of a host (`docs/reference/metrics.md`). */
export type Metrics = ReturnType<typeof createMetrics>;

/** Metrics for alerts. */
function healthMetrics({ gauge }: Pick<MetricFactories, "gauge">) {
  return {
    confirmed: gauge(
      "confirmed_timestamp_seconds",
      "When a quorum last confirmed the newest state, POSIX seconds",
    ),
    finding: gauge("finding", "1 for each finding about this host or the whole network", [
      "code",
      "severity",
    ]),
    writersOut: gauge("writers_out", "Writers that are suspected, dead or convicted"),
    writersOutMax: gauge(
      "writers_out_max",
      "Number of writers that can fail before consensus stops",
    ),
    convicted: gauge("convicted_hosts", "Hosts that are convicted and not pardoned"),
    diskFree: gauge(
      "disk_free_bytes",
      "Free space on the file system of the home directory, bytes",
    ),
    diskSize: gauge("disk_size_bytes", "Size of the file system of the home directory, bytes"),
  };
}

/** Metrics about the public HTTP server. */
function httpMetrics({ counter }: Pick<MetricFactories, "counter">, registers: Registry[]) {
  return {
    traffic: new TreeTraffic(registers),
    accessLogDropped: counter(
      "access_log_dropped_total",
      "Lines of the access log that could not be written",
    ),
  };
}

/** Metrics about the links between writers. */
function linkMetrics({ gauge, counter }: MetricFactories, registers: Registry[]) {
  return {
    peers: gauge("peers", "Other writers that this host is connected to"),
    linkBytes: new MirroredCounter({
      name: "smalti_link_sent_bytes_total",
      help: "Bytes sent to other writers, before TLS",
      registers,
    }),
    refusedLinks: counter(
      "links_refused_total",
      "Connections refused because the peer did not authenticate as a writer",
    ),
    disconnects: counter("peer_disconnects_total", "Links closed because the peer misbehaved", [
      "peer",
    ]),
  };
}

/** Metrics about other hosts. */
function accountabilityMetrics({ gauge, counter }: MetricFactories) {
  return {
    opinion: gauge(
      "opinion",
      "Failure detector's opinion of another writer: 0 ok, 1 suspected, 2 dead",
      ["host"],
    ),
    challenges: counter(
      "challenges_total",
      "Challenges sent to hosts to prove that they store content, by result",
      ["host", "result"],
    ),
  };
}
