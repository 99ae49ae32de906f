/** The spare buffers of one size have at most this many bytes. */
const spareBytesMax = 32 * 1024 * 1024;
/**
 * By size. The references are weak, so an idle process frees them. Bound: `spareBytesMax` for each of a few constant
 * sizes, until the next full garbage collection.
 */
const spares = new Map<number, WeakRef<Buffer>[]>();

function take(list: WeakRef<Buffer>[]): Buffer | undefined {
  while (list.length > 0) {
    const buffer = list.pop()?.deref();
    if (buffer !== undefined) return buffer;
  }
  return undefined;
}

/**
 * Lends a buffer of a constant size, with stale content, until `work` settles. A new one for each transfer would cost
 * page faults, and a full garbage collection for every 64 MiB.
 */
export async function withSpareBuffer<T>(
  bytes: number,
  work: (buffer: Buffer) => Promise<T>,
): Promise<T> {
  const list = spares.get(bytes) ?? [];
  spares.set(bytes, list);
  const buffer = take(list) ?? Buffer.allocUnsafeSlow(bytes);
  try {
    return await work(buffer);
  } finally {
    if ((list.length + 1) * bytes <= spareBytesMax) list.push(new WeakRef(buffer));
  }
}
