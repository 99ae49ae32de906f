// A replacement for netem: returns every packet to a TUN device after a fixed time.
// Arguments: the device's non-blocking file descriptor, and the delay in milliseconds.
import { readSync, writeSync } from "node:fs";

const device = Number(process.argv[2]);
const delayMs = Number(process.argv[3]);
/** Node cannot wait for a TUN device, so this process polls it. */
const pollMs = 1;
const packetBytesMax = 2 ** 17;
/** Many times what all links together can send during the delay, so no waiting packet is overwritten. */
const ring = Buffer.alloc(2 ** 25);
const waiting: { readonly dueMs: number; readonly offset: number; readonly bytes: number }[] = [];
let offset = 0;

function readPacket(): number {
  try {
    return readSync(device, ring, offset, packetBytesMax, null);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "EAGAIN") return 0;
    throw error;
  }
}

// Every poll ends with an exception.
Error.stackTraceLimit = 0;
const neverNotified = new Int32Array(new SharedArrayBuffer(4));
for (;;) {
  for (let bytes = readPacket(); bytes > 0; bytes = readPacket()) {
    // On average, a packet has waited half an interval to be read, and waits as long to be written.
    waiting.push({ dueMs: performance.now() + delayMs - pollMs, offset, bytes });
    offset = offset + bytes + packetBytesMax > ring.length ? 0 : offset + bytes;
  }
  const nowMs = performance.now();
  for (let next = waiting[0]; next !== undefined && next.dueMs <= nowMs; next = waiting[0]) {
    writeSync(device, ring, next.offset, next.bytes);
    waiting.shift();
  }
  Atomics.wait(neverNotified, 0, 0, pollMs);
}
