/**
 * Logging and metrics of a host. `log.ts` writes structured lines to standard error, as JSON or as
 * text (`Log`). `metrics.ts` declares all Prometheus metrics (`Metrics`), which
 * `docs/reference/metrics.md` lists. `tree-traffic.ts` counts requests by tree.
 */

export { type Log, openLog } from "./log.ts";
export { createMetrics, type Metrics } from "./metrics.ts";
export { whenStderrIdle } from "./stderr-sink.ts";
