/** A heap is large from so many bytes on, until it has shrunk to half of that. A host looks at its own at an interval. */
const large = { bytes: 96 * 1024 * 1024, everyMs: 1000 };
/** A large heap is collected once it has grown by so many percent. On a large machine, V8 waits for up to 300. */
const growthPercent = 40;
/** The newest version of V8 that is known to have the flag. */
const triedUpTo = 14;

/** Has V8 collect garbage earlier while the heap of this process is large (`docs/decisions/55-heap-growth.md`). */
export function boundHeapGrowth(): void {
  if (Number.parseInt(process.versions.v8, 10) > triedUpTo) return;
  const { getHeapStatistics, setFlagsFromString } = process.getBuiltinModule("node:v8");
  let isBounded = false;
  setInterval(() => {
    const isLarge = getHeapStatistics().total_heap_size >= large.bytes / (isBounded ? 2 : 1);
    if (isLarge === isBounded) return;
    isBounded = isLarge;
    setFlagsFromString(`--heap-growing-percent=${isBounded ? growthPercent : 0}`);
  }, large.everyMs).unref();
}
