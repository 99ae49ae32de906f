import { randomInt } from "node:crypto";
import { createServer, type ListenOptions } from "node:net";
import { CodedError } from "../../../core/base/index.ts";

/** Above the ports of common services, and below the ephemeral ports of Linux, macOS and Windows. */
const range = { from: 10_240, to: 32_768 };
/** Number of slices of the range. Each process uses one. */
const sliceCount = 44;
const slicePorts = Math.floor((range.to - range.from) / sliceCount);
const triesMax = 4 * slicePorts;

/** Tries to listen; false if the address is in use. With `goesOn` the socket stays open as long as the process. */
async function listens(at: ListenOptions, { goesOn }: { goesOn: boolean }): Promise<boolean> {
  const server = createServer();
  return new Promise((resolve) => {
    server.once("error", () => resolve(false));
    server.listen(at, () => {
      if (goesOn) resolve(server.unref().listening);
      else server.close(() => resolve(true));
    });
  });
}

/**
 * Claims a slice of the range for the life of this process, so that a port assigned to a stopped host is not assigned
 * again. The claim is an abstract socket (Linux), which ends with the process and leaves no file.
 */
async function claimSlice(): Promise<number> {
  const first = randomInt(sliceCount);
  if (process.platform !== "linux") return first;
  for (let i = 0; i < sliceCount; i++) {
    const slice = (first + i) % sliceCount;
    if (await listens({ path: `\0smalti-ports-${slice}` }, { goesOn: true })) return slice;
  }
  return first;
}

let claimed: Promise<number> | undefined;
/** Bound: half the ports of one slice of the range (256); cleared when full. */
const drawn = new Set<number>();

/**
 * Returns `count` different free TCP ports of the loopback address, if possible none that this process got before. They
 * are below the ephemeral range: the system could give an ephemeral port to any outgoing connection before the host
 * starts.
 */
export async function freePorts(count: number): Promise<number[]> {
  claimed ??= claimSlice();
  const from = range.from + slicePorts * (await claimed);
  if (drawn.size + count > slicePorts / 2) drawn.clear();
  const found: number[] = [];
  for (let tries = 0; found.length < count; tries++) {
    if (tries > triesMax)
      throw new CodedError("LISTEN_FAILED", `no ${count} free ports on 127.0.0.1`);
    const port = from + randomInt(slicePorts);
    if (drawn.has(port) || found.includes(port)) continue;
    drawn.add(port);
    if (await listens({ port, host: "127.0.0.1" }, { goesOn: false })) found.push(port);
  }
  return found;
}
