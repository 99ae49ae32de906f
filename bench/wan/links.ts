// Each host has a network namespace, and another for its router. This process's namespace is the hub:
//
//   host ── router (rate and queue, each way) ── hub (delay) ── router ── host
//
// The queues are in the router because TCP sees a queue on its own machine, and never overfills it.
// A second, direct link from the hub to each host lets the benchmark watch it without using the measured link.
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { createDelay, type Delay } from "./delay.ts";
import { type Command, run } from "./programs.ts";

export const writers = ["w0", "w1", "w2", "w3"] as const;
export const readers = ["r0", "r1"] as const;
export const mirrors = [...writers, ...readers] as const;
const hosts = [...mirrors, "client"] as const;
export type Host = (typeof hosts)[number];

/** Rates of a link in Mbit/s of IP packets, from and to its host. */
export interface Rates {
  readonly up: number;
  readonly down: number;
}

/** Bytes that passed a link, with all headers. */
export interface Traffic {
  readonly sent: number;
  readonly received: number;
}

export const roundTripMs = 150;
export const usualMbits = 50;
const queueMs = 100;
/** The kernel counts Ethernet headers too. */
const frameBytesPerPacketByte = 1514 / 1500;

const subnets = { measured: 1, direct: 2, hub: 3 } as const;
const addressIn = (subnet: keyof typeof subnets, host: Host, end: 1 | 2): string =>
  `10.${subnets[subnet]}.${hosts.indexOf(host) + 1}.${end}`;

/** The address at which other hosts reach a host. */
export const addressOf = (host: Host): string => addressIn("measured", host, 2);

/** The address at which this process reaches a host without delay. */
export const directAddressOf = (host: Host): string => addressIn("direct", host, 2);

/** Equal rates in both directions. */
export const symmetric = (mbits: number): Rates => ({ up: mbits, down: mbits });

const defaultRoute = (host: Host, congestionControl: string): string =>
  `route replace 10.0.0.0/8 via ${addressIn("measured", host, 1)} congctl ${congestionControl}`;

const enter = (namespace: string): Command => ["nsenter", `--net=${namespace}`];

/** The hosts' namespaces and the links between them. They last as long as the sandbox. */
export class Links {
  readonly #directory: string;
  readonly #delay: Delay;
  #isDelayed = false;

  private constructor(directory: string, delay: Delay) {
    this.#directory = directory;
    this.#delay = delay;
  }

  /** Creates the namespaces as files in `directory`. */
  static async create(directory: string): Promise<Links> {
    await configure([], forwarding, ["link set lo up"]);
    for (const host of hosts) await connect(host, directory);
    return new Links(directory, await createDelay(hosts, roundTripMs / 2));
  }

  /** The mechanism that delays packets. */
  get delayName(): string {
    return this.#delay.name;
  }

  /** Returns a command that runs `command` on a host. */
  on(host: Host, command: Command): Command {
    return [...enter(join(this.#directory, host)), ...command];
  }

  /** Gives all links the round trip, and the usual rate unless `ratesOf` returns others. */
  async shape(ratesOf: (host: Host) => Rates = () => symmetric(usualMbits)): Promise<void> {
    await this.#limit(ratesOf);
    if (!this.#isDelayed) await this.#delay.turnOn();
    this.#isDelayed = true;
  }

  /** Sets the congestion control of new connections. */
  async useCongestionControl(name: "cubic" | "bbr"): Promise<void> {
    for (const host of hosts) await configure(this.on(host, []), [], [defaultRoute(host, name)]);
  }

  /** Makes all links short and fast, to prepare a scenario. */
  async unshape(): Promise<void> {
    if (this.#isDelayed) await this.#delay.turnOff();
    this.#isDelayed = false;
    await this.#limit(() => symmetric(2000));
  }

  /** Returns what passes each link during `work`. */
  async trafficDuring(work: () => Promise<unknown>): Promise<(host: Host) => Traffic> {
    const count = (): Promise<Traffic[]> => Promise.all(hosts.map((host) => this.#traffic(host)));
    const before = await count();
    await work();
    const after = await count();
    const growth = (i: number, key: keyof Traffic): number =>
      (after[i]?.[key] ?? Number.NaN) - (before[i]?.[key] ?? Number.NaN);
    return (host) => ({
      sent: growth(hosts.indexOf(host), "sent"),
      received: growth(hosts.indexOf(host), "received"),
    });
  }

  async #limit(ratesOf: (host: Host) => Rates): Promise<void> {
    for (const host of hosts)
      for (const [device, mbits] of Object.entries(ratesOf(host))) {
        const bits = Math.round(mbits * 1e6 * frameBytesPerPacketByte);
        // The bucket holds a packet of eight segments, and at least a millisecond of traffic.
        const burst = Math.max(13_000, mbits * 125);
        const bucket = `tbf rate ${bits}bit burst ${burst} latency ${queueMs}ms`;
        await this.#tc(host, `qdisc replace dev to-${device} root ${bucket}`);
      }
  }

  async #traffic(host: Host): Promise<Traffic> {
    const queues = JSON.parse(await this.#tc(host, "-statistics -json qdisc show")) as readonly {
      readonly dev: string;
      readonly bytes: number;
    }[];
    const bytesOf = (device: string): number =>
      queues.find(({ dev }) => dev === device)?.bytes ?? Number.NaN;
    return { sent: bytesOf("to-up"), received: bytesOf("to-down") };
  }

  #tc(host: Host, args: string): Promise<string> {
    return run([...enter(join(this.#directory, `${host}-router`)), "tc", ...args.split(" ")]);
  }
}

/** A delayed packet returns on another device than its source address suggests, so reverse-path filters are off. */
const forwarding = ["ip_forward=1", "conf.all.rp_filter=0", "conf.default.rp_filter=0"];

/** Applies IPv4 settings and `ip` commands to the namespace that `prefix` enters. */
async function configure(
  prefix: Command,
  settings: readonly string[],
  commands: readonly string[],
): Promise<void> {
  for (const setting of settings) await run([...prefix, "sysctl", "-w", `net.ipv4.${setting}`]);
  for (const command of commands) await run([...prefix, "ip", ...command.split(" ")]);
}

async function connect(host: Host, directory: string): Promise<void> {
  const [own, router] = [join(directory, host), join(directory, `${host}-router`)];
  for (const namespace of [own, router]) {
    await writeFile(namespace, "");
    await run(["unshare", `--net=${namespace}`, "true"]);
  }
  const pair = (near: string, far: string, namespace: string): Command => [
    ...`ip link add name ${near} type veth peer name ${far} netns`.split(" "),
    namespace,
  ];
  await run(pair(host, "to-up", router));
  await run(pair(`${host}-direct`, "direct", own));
  await run([...enter(router), ...pair("to-down", "wan", own)]);
  const raise = (device: string, subnet: keyof typeof subnets, end: 1 | 2): string[] => [
    `address add ${addressIn(subnet, host, end)}/24 dev ${device}`,
    // Up to eight segments travel as one packet: fewer cost CPU time, more make the traffic bursty.
    `link set dev ${device} up gso_max_segs 8`,
  ];
  await configure(
    [],
    [],
    [
      ...raise(host, "hub", 1),
      ...raise(`${host}-direct`, "direct", 1),
      `route add ${addressOf(host)} via ${addressIn("hub", host, 2)}`,
    ],
  );
  await configure(enter(router), forwarding, [
    ...raise("to-up", "hub", 2),
    ...raise("to-down", "measured", 1),
    `route add 10.0.0.0/8 via ${addressIn("hub", host, 1)}`,
  ]);
  // Without saved metrics, a connection learns nothing from an earlier scenario.
  await configure(
    enter(own),
    ["tcp_no_metrics_save=1"],
    [
      "link set lo up",
      ...raise("wan", "measured", 2),
      ...raise("direct", "direct", 2),
      defaultRoute(host, "cubic"),
    ],
  );
}
