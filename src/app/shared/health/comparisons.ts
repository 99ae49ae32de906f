import type { Network } from "../../../core/committee/index.ts";
import { faultsTolerated } from "../../../core/consensus/index.ts";
import type { HealthFinding } from "./catalogue.ts";
import { conclusion } from "./catalogue.ts";
import type { SeenHost } from "./host-report.ts";

// Findings that come from comparing the reports of hosts.

/** A response takes time, so only a clock that is this far off is reported, milliseconds. */
const clockToleranceMs = 10_000;

const namesOf = (hosts: readonly SeenHost[]): string => hosts.map(({ name }) => name).join(", ");

/** Names the connections that fail between running writers. Of two writers, the earlier in the committee dials. */
export function* linkFindings(
  network: Network,
  writers: readonly SeenHost[],
): Generator<HealthFinding> {
  const active = writers.filter(
    ({ report }) => report.isSigning !== undefined && report.epoch === network.epoch,
  );
  for (const [i, { name, url, report }] of active.entries()) {
    const address = network.writers.find((writer) => writer.name === name)?.address;
    const dialers = active
      .slice(0, i)
      .filter((other) => !other.report.peers.includes(name) || !report.peers.includes(other.name));
    if (dialers.length > 0)
      yield conclusion(
        "link-down",
        `no link from ${namesOf(dialers)} to ${name} at ${address}`,
        `open that port in both directions, or correct [net] listen on ${name}; if the address is wrong, see: smalti member describe --help`,
        name,
      );
    const blocked = active.filter((other) => other.report.health?.unreachable.includes(name));
    if (blocked.length > 0)
      yield conclusion(
        "http-blocked",
        `${namesOf(blocked)} cannot fetch content from ${name} at ${url}`,
        "open that port to the other writers",
        name,
      );
  }
}

/** Names the writers that more than f others report as convicted. */
export function* convictionFindings(
  network: Network,
  writers: readonly SeenHost[],
): Generator<HealthFinding> {
  for (const { name } of network.writers)
    if (
      writers.filter(({ report }) => report.opinions?.[name] === "corrupt").length >
      network.faults.f
    )
      yield conclusion(
        "writer-convicted",
        `${name} is convicted of misbehaviour`,
        `see why: smalti opinion explain ${name}; then replace it: smalti member replace ${name} REQUEST`,
        name,
      );
}

const aheadMsOf = ({ report: { health }, atMs }: SeenHost): readonly number[] =>
  health ? [health.nowMs - atMs] : [];

/** Compares each clock with the median of the writers' clocks and the observer's. A tie goes to the observer. */
export function* clockFindings(
  writers: readonly SeenHost[],
  hosts: readonly SeenHost[],
): Generator<HealthFinding> {
  const offsets = writers.flatMap(aheadMsOf);
  const votes = [...offsets, ...(offsets.length % 2 === 0 ? [0] : [0, 0])].sort((a, b) => a - b);
  const medianMs = votes[votes.length >> 1] ?? 0;
  const clocks = hosts.flatMap((host) => aheadMsOf(host).map((ms) => [host.name, ms] as const));
  for (const [name, ms] of [...clocks, [undefined, 0] as const]) {
    if (Math.abs(ms - medianMs) <= clockToleranceMs) continue;
    const distance = `${Math.round(Math.abs(ms - medianMs) / 1000)} s ${ms > medianMs ? "ahead of" : "behind"}`;
    yield conclusion(
      "clock-wrong",
      `the clock of ${name ?? "this machine"} is ${distance} the others`,
      "on that machine, synchronise it: timedatectl set-ntp true",
      name,
    );
  }
}

/** Recommends PBFT where `smalti epoch switch` can move to it, and it would tolerate a Byzantine writer. */
export function* algorithmFindings({ configuration, faults }: Network): Generator<HealthFinding> {
  const { consensus, administrators } = configuration;
  const canSwitch =
    administrators.length > 0 && faultsTolerated(faults.n) >= Math.max(1, faults.f + faults.c);
  if (canSwitch && ["dag", "collector"].includes(consensus.algorithm))
    yield conclusion(
      "algorithm-old",
      `the network orders by ${consensus.algorithm}, which a faulty writer can stall or overload`,
      "move it to pbft: smalti epoch switch",
    );
}

/** Reports a rolling upgrade that is unfinished. */
export function* versionFindings(
  network: Network,
  writers: readonly SeenHost[],
  hosts: readonly SeenHost[],
): Generator<HealthFinding> {
  const releases = [...new Set(hosts.map(({ report }) => report.version))].map(
    (version) =>
      `${version} on ${namesOf(hosts.filter(({ report }) => report.version === version))}`,
  );
  if (releases.length > 1)
    yield conclusion(
      "releases-differ",
      `the hosts run different releases: ${releases.join("; ")}`,
      "install the newest on the others, one at a time",
    );
  const ready = writers.filter(
    ({ report: { protocol } }) => protocol && protocol.supported > protocol.version,
  );
  if (ready.length === network.writers.length)
    yield conclusion(
      "protocol-old",
      "all writers support a newer protocol version than the network runs",
      "run: smalti epoch upgrade; then: smalti epoch end",
    );
}
