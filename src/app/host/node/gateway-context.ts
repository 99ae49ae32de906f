import type { Digest } from "../../../core/base/index.ts";
import { missingApprovals } from "../../../core/mirror/index.ts";
import { BucketError } from "../../../io/ports/index.ts";
import { excludedBy } from "../../client/local/index.ts";
import type { PendingReport } from "../../shared/api/index.ts";
import { debianTrace } from "../../shared/static-layout/index.ts";
import { version } from "../config/index.ts";
import { Offers } from "../content/index.ts";
import type { GatewayHost, NeighbourHost } from "../gateway/index.ts";
import { signingKeyOf } from "../signing/index.ts";
import { cachedList } from "./cached-list.ts";
import type { FeatureLookup } from "./feature.ts";
import { accountabilityFeature, logWitnessFeature } from "./features.ts";
import { HealthMonitor } from "./health.ts";
import type { GatewayContext } from "./http.ts";
import type { EpochContext } from "./roles/roles.ts";
import { hostStatus } from "./status.ts";
import { storedView } from "./stored-view.ts";

/** Creates the view that the HTTP server has of a host in one epoch. */
export function createGatewayContext(epoch: EpochContext, use: FeatureLookup): GatewayContext {
  const { storage, role, writer } = epoch;
  const { config, genesisText, registers, bandwidth } = epoch.host;
  const { network, archive, store, heads, feed, files, follow, notifier } = storage;
  const { evidence, mirrors } = use(accountabilityFeature);
  const context: GatewayContext = {
    network,
    archive,
    storedNodes: archive.nodes,
    genesisText,
    blobs: store.blobs,
    takedowns: storage.takedowns,
    use,
    evidence,
    mirrors,
    registers,
    neighbours: neighbourHost(epoch),
    files,
    bandwidth,
    appendBy: writer === undefined ? "nobody" : config.log.append,
    get head() {
      return heads.newest;
    },
    get served() {
      return heads.served;
    },
    get servedHeight() {
      return heads.servedHeight;
    },
    get policy() {
      return role.state.policy;
    },
    signedCheckpoint: () => use(logWitnessFeature).cosignedCheckpoint(),
    ...treeAccess(epoch),
    staticMirrors: storage.copies.mirrors,
    healthyMirrors: cachedList(duplicatesCacheMs, () => {
      // The result is used for later requests.
      void mirrors.refresh();
      const healthy = mirrors.rows().filter(({ problem }) => problem === undefined);
      return healthy.map(({ url }) => url);
    }),
    status: () => hostStatus(epoch, use),
    health: new HealthMonitor(epoch, use),
    pending: (id) => pendingReport(epoch, id),
    follow: (after, wait) => follow.after(after, wait),
    commitHeaders: async (after) => follow.commitHeaders(after, await writer?.newest()),
    settled: async (id, wait) => {
      const isCertified = (): boolean => {
        // A client whose update lacks approvals is told so at once.
        const pending = role.state.pending.get(id);
        if (pending !== undefined && missingApprovals(role.state.policy, pending, role.state) > 0)
          return true;
        const outcome = archive.outcome(id);
        return outcome !== undefined && outcome.leaf < (heads.newest?.due.size ?? 0);
      };
      await notifier.until(isCertified, wait);
    },
    nextHead: async (height, wait) => {
      await notifier.until(() => (heads.served?.due.height ?? 0) > height, wait);
    },
    append: (segment) => role.append(segment),
    appendOnce: (wire, wait) => role.appendOnce(wire, wait),
    appended: async (client, sequence, wait) => {
      await notifier.until(() => archive.recordPosition(client, sequence) !== undefined, wait);
      return feed.recordAt(client, sequence);
    },
    tail: (from, signal) => feed.tail(from, signal),
    signingKey: (tree, path) => signingKeyOf(role.state, { tree, path }),
    trace: (tsMs, master) =>
      debianTrace(tsMs, master, { host: config.moniker, creator: `smalti ${version}` }),
  };
  return context;
}

/** Which heights and trees this host serves, and where the others can be found. */
function treeAccess({
  host: { config, neighbours, registers },
  storage: { network, archive, content, heads },
}: EpochContext): Required<
  Pick<
    GatewayHost,
    | "heightAt"
    | "delayed"
    | "registerHeight"
    | "externalUrl"
    | "isImmutablePath"
    | "keeps"
    | "mirrorsHolding"
    | "mapError"
    | "refetchBlob"
  >
> {
  const { retainer } = content;
  const { immutable } = config.http;
  const matches = excludedBy(immutable.map((pattern) => ({ action: "exclude", pattern })));
  return {
    heightAt: (tsMs) => archive.heightAt(tsMs, heads.servedHeight),
    delayed: (periodMs) => storedView(archive, heads, periodMs),
    // The names in `[http] names` are registers that hold a height.
    registerHeight: async (name) =>
      config.http.names.includes(name) ? registers.heightOf(name, heads.servedHeight) : undefined,
    externalUrl: config.http.external?.replace(/\/+$/, ""),
    isImmutablePath: immutable.length === 0 ? undefined : (path) => matches(path, false),
    keeps: (height) => retainer.keeps(height),
    // Neighbours that hold a tree, or else the writers, which hold all.
    mirrorsHolding: (tree, path) => {
      if (retainer.mirroredTrees.served.has(tree, path)) return undefined;
      const holders = neighbours.urlsHolding(tree, path);
      return holders.length > 0 ? holders : network.writers.map(({ http }) => http);
    },
    mapError: (error) =>
      error instanceof BucketError ? { status: 503, code: error.code } : undefined,
    refetchBlob: (blob) => content.repairs.request(blob),
  };
}

/** Number of hosts that are offered the same content at once. A reader offers it to more, to relieve the writers. */
const copies = { writer: 2, reader: 4 };

function neighbourHost({ host: { neighbours }, storage, reader }: EpochContext): NeighbourHost {
  const { store, fetcher, intake } = storage;
  const { chunked, lists } = fetcher;
  const offers = new Offers(store.blobs, {
    chunked,
    lists,
    copies: reader === undefined ? copies.writer : copies.reader,
    // Few hosts know a reader, but all know the writers.
    unlimitedWhenComplete: reader !== undefined,
  });
  return {
    part: (digest, start, end) => chunked.read(digest, start, end),
    chunksOf: (digest) => intake.chunkList(digest) ?? chunked.chunkList(digest),
    offers: (changes, requester, wanted) => offers.offer(changes, requester, wanted),
    respond: (message) => neighbours.respond(message),
    admitFollower: (name, origin) => neighbours.followerSlots.take(name, origin, performance.now()),
    report: () => neighbours.report(reader?.followed ?? []),
  };
}

/** Every response names other mirrors. Their list is cached for this long, milliseconds. */
const duplicatesCacheMs = 5000;

function pendingReport(
  { storage: { network }, role, writer }: EpochContext,
  id: Digest,
): PendingReport | undefined {
  const pending = role.state.pending.get(id);
  if (pending === undefined) return undefined;
  const heldBy = [...pending.heldBy].map((author) => network.writers[author]?.name ?? "");
  const witness = writer?.witnessReport(id);
  const missing = missingApprovals(role.state.policy, pending, role.state);
  return { heldBy, missingApprovals: missing, ...(witness === undefined ? {} : { witness }) };
}
