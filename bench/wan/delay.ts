import { setPriority } from "node:os";
import { fileURLToPath } from "node:url";
import { until } from "../../test/support/until.ts";
import { run, startDaemon } from "./programs.ts";

/** A delay for all packets that this process's network namespace forwards. It is off at first. */
export interface Delay {
  readonly name: string;
  turnOn(): Promise<unknown>;
  turnOff(): Promise<unknown>;
}

const queuePackets = "30000";

/** Delays the packets between `devices` by `delayMs`: with netem if the kernel has it, else in a process. */
export async function createDelay(devices: readonly string[], delayMs: number): Promise<Delay> {
  const forAll = (command: (device: string) => string) => (): Promise<unknown> =>
    Promise.all(devices.map((device) => run(command(device).split(" "))));
  if (await hasNetem())
    return {
      name: "netem",
      turnOn: forAll(
        (device) =>
          `tc qdisc add dev ${device} root netem delay ${delayMs}ms limit ${queuePackets}`,
      ),
      turnOff: forAll((device) => `tc qdisc delete dev ${device} root`),
    };
  await startDelayLine(delayMs);
  return {
    name: "a TUN device",
    turnOn: forAll((device) => `ip rule add dev ${device} table 1 priority 1`),
    turnOff: forAll((device) => `ip rule delete dev ${device} table 1 priority 1`),
  };
}

async function hasNetem(): Promise<boolean> {
  try {
    await run(["tc", "qdisc", "add", "dev", "lo", "root", "netem"]);
  } catch {
    return false;
  }
  await run(["tc", "qdisc", "delete", "dev", "lo", "root"]);
  return true;
}

/**
 * Node has no `ioctl`, so Perl opens the device and then runs its arguments, with the descriptor as the third. The calls
 * are TUNSETIFF (IFF_TUN, IFF_NO_PI, IFF_VNET_HDR) and TUNSETOFFLOAD (TUN_F_CSUM, TUN_F_TSO4). Offloading lets several
 * segments pass as one packet. `$^F` keeps the descriptor open across `exec`.
 */
const openDevice = `
  use Fcntl; $^F = 255;
  sysopen(my $tun, "/dev/net/tun", O_RDWR | O_NONBLOCK) or die "/dev/net/tun: $!";
  ioctl($tun, 0x400454ca, my $request = pack("Z16 S x22", "delay", 0x5001)) or die "TUNSETIFF: $!";
  ioctl($tun, 0x400454d0, 3) or die "TUNSETOFFLOAD: $!";
  splice(@ARGV, 2, 0, fileno($tun)); exec(@ARGV) or die "exec: $!";`;

/** Starts `delay-line.ts`, and makes routing table 1 lead through it. */
async function startDelayLine(delayMs: number): Promise<void> {
  const script = fileURLToPath(new URL("delay-line.js", import.meta.url));
  const child = startDaemon(["perl", "-e", openDevice, process.execPath, script, String(delayMs)]);
  const isUp = (): Promise<boolean> =>
    run(["ip", "link", "set", "delay", "up", "txqueuelen", queuePackets]).then(
      () => true,
      () => false,
    );
  await until(isUp, 10_000, "a TUN device exists, which a kernel without netem must provide");
  // Busy hosts must not lengthen the delay.
  if (child.pid !== undefined) setPriority(child.pid, -15);
  await run(["ip", "route", "add", "default", "dev", "delay", "table", "1"]);
}
