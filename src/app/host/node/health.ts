import { codeOf } from "../../../core/base/index.ts";
import type { ObservedHosts } from "../../client/health/index.ts";
import { observeHosts, stateFindings } from "../../client/health/index.ts";
import { EpochTrust } from "../../client/verify/index.ts";
import type { HostStatus } from "../../shared/api/index.ts";
import type { HealthFinding, HostHealth, Symptom } from "../../shared/health/index.ts";
import { conclusion, kindOfSymptom } from "../../shared/health/index.ts";
import { loadRoleKeys } from "../committee/index.ts";
import { splitEndpoint } from "../config/index.ts";
import type { HealthSource } from "../gateway/index.ts";
import {
  CachedTask,
  descriptorSymptoms,
  StoreParts,
  storeAccessError,
  WriterProbe,
} from "../monitor/index.ts";
import type { FeatureLookup } from "./feature.ts";
import { guardFileName } from "./host-context.ts";
import type { EpochContext } from "./roles/roles.ts";
import { hostStatus } from "./status.ts";
import { progressSymptoms, upkeepSymptoms } from "./symptoms.ts";

/** How long a host reuses what it has found out, milliseconds. */
const validMs = { hosts: 5000, state: 10_000, store: 1000 };

/** The health of a host in one epoch, and its view of the network. It does nothing until it is asked. */
export class HealthMonitor implements HealthSource {
  readonly #epoch: EpochContext;
  readonly #use: FeatureLookup;
  readonly #probe: WriterProbe | undefined;
  readonly #hosts = new CachedTask(validMs.hosts, () => this.#observe());
  readonly #parts: StoreParts;
  readonly #store = new CachedTask(validMs.store, () => this.#storeSymptoms());
  readonly #state = new CachedTask(validMs.state, async () =>
    stateFindings(this.#trust(), (await this.#hosts.get()).servers, { isPatient: false }),
  );

  constructor(epoch: EpochContext, use: FeatureLookup) {
    this.#epoch = epoch;
    this.#use = use;
    const { network } = epoch.storage;
    this.#parts = new StoreParts(
      epoch.host.home,
      epoch.writer ? [guardFileName(network), `registers/${network.group.slice(0, 16)}/`] : [],
    );
    const peers = epoch.storage.network.writers.filter(
      ({ nodeKey }) => nodeKey !== epoch.host.nodeKey.publicKey,
    );
    this.#probe = epoch.writer && new WriterProbe(epoch.writer, peers);
  }

  async report({
    probes = false,
    isPrivate = false,
  } = {}): Promise<HostStatus & { readonly health: HostHealth }> {
    const isOrdered = !probes || (await this.#probe?.run()) !== false;
    const upkeep = await upkeepSymptoms(this.#epoch, this.#use, { isPrivate });
    const store = await this.#store.get();
    const symptoms = [...progressSymptoms(this.#epoch), ...store];
    const isStalled = this.#probe?.noticeStall() === true || !isOrdered;
    const isExplained = symptoms.map(kindOfSymptom).some((one) => one.stopsVotes && one.isUnready);
    if (isStalled && !isExplained)
      symptoms.push({ code: "ordering-stalled", evidence: "its messages are not being ordered" });
    const { http } = this.#epoch.host.config;
    const health = {
      nowMs: Date.now(),
      symptoms: [...symptoms, ...upkeep],
      unreachable: this.#probe?.unreachable ?? [],
      port: splitEndpoint(http.listen).port,
      usesSendfile: http.sendfile,
      external: http.external,
    };
    return { ...hostStatus(this.#epoch, this.#use), health };
  }

  async findings(): ReturnType<HealthSource["findings"]> {
    const [{ findings, servers }, state] = await Promise.all([
      this.#hosts.get(),
      this.#state.get(),
    ]);
    // A reader behind a firewall may reach only its sources, and a writer may have links without HTTP.
    const isAboutWriters = ({ code }: HealthFinding): boolean =>
      code === "publishing-halted" || (code === "host-unreachable" && !this.#epoch.writer);
    const isCutOff =
      servers.length < this.#epoch.storage.newest.quorum &&
      findings.every(({ code }) => code !== "too-few-links" && code !== "ordering-stalled");
    return {
      hosts: isCutOff
        ? [
            ...findings.filter((one) => !isAboutWriters(one)),
            conclusion(
              "not-probed",
              `this host reaches only ${servers.length} of the writers`,
              "where all writers can be reached, run: smalti check",
            ),
          ]
        : findings,
      state,
    };
  }

  vitals(): ReturnType<HealthSource["vitals"]> {
    const { disk, startedMs, metrics } = this.#epoch.host;
    const use = disk.read();
    return {
      uptimeMs: performance.now() - startedMs,
      usedShare: use ? 1 - use.freeBytes / use.totalBytes : Number.NaN,
      ...metrics.traffic.totals,
    };
  }

  async #storeSymptoms(): Promise<readonly Symptom[]> {
    // Without a descriptor, every file would seem to be gone.
    const descriptors = descriptorSymptoms();
    if (descriptors.some(({ code }) => code === "descriptors-exhausted")) return descriptors;
    return [...(await this.#fileSymptoms()), ...descriptors];
  }

  async #fileSymptoms(): Promise<readonly Symptom[]> {
    const { host, storage, writer } = this.#epoch;
    const member =
      writer && storage.network.writers.find(({ nodeKey }) => nodeKey === host.nodeKey.publicKey);
    // The next start loads them in the same way.
    const keys =
      member &&
      (await loadRoleKeys(member, host.home.keysDirectory).then(
        () => [],
        (error: unknown) => [`usable signing keys (${codeOf(error)})`],
      ));
    const missing = [...this.#parts.findMissing(), ...(keys ?? [])].join(", ");
    if (missing !== "")
      return [
        { code: "store-incomplete", evidence: `gone or replaced since its start: ${missing}` },
      ];
    const error =
      (await storeAccessError(host.home.dataDirectory)) ?? storage.store.blobs.space.writeError;
    if (error)
      return [{ code: "store-unwritable", evidence: `cannot write to its store (${error})` }];
    const keysError = writer && (await storeAccessError(host.home.keysDirectory));
    const evidence = `cannot write to config/keys (${keysError}), which the next epoch needs`;
    return keysError ? [{ code: "keys-unwritable", evidence }] : [];
  }

  #trust(): EpochTrust {
    return new EpochTrust({
      network: this.#epoch.storage.newest,
      verifier: this.#epoch.host.verifier,
    });
  }

  #observe(): Promise<ObservedHosts> {
    const trust = this.#trust();
    const own =
      trust.network.writers
        .find(({ nodeKey }) => nodeKey === this.#epoch.host.nodeKey.publicKey)
        ?.http.replace(/\/+$/, "") ?? "this host";
    return observeHosts(trust, {
      mode: "known",
      settleMs: 500,
      others: [own],
      local: (url) => (url === own ? this.report() : undefined),
    });
  }
}
