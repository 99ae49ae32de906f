import type { Config } from "../../app/host/config/index.ts";

/** A heap is large from so many bytes of old objects on, until it has half of that. A host measures it at an interval. */
const large = { bytes: 64 * 1024 * 1024, everyMs: 1000 };
/**
 * A heap is collected once it has grown by so many percent. With 0, V8 chooses: up to 300 after much work, and about 45
 * under a light load.
 */
const growthPercent = { large: 40, writer: 200, reader: 0 };
/** The newest version of V8 that is known to have the flag. */
const triedUpTo = 14;

/** Has V8 collect a large heap early, and a writer's small one late (`docs/decisions/55-heap-growth.md`). */
export function steerHeapGrowth({ role }: Pick<Config, "role">): void {
  if (Number.parseInt(process.versions.v8, 10) > triedUpTo) return;
  const { getHeapSpaceStatistics, setFlagsFromString } = process.getBuiltinModule("node:v8");
  let percent = 0;
  setInterval(() => {
    // The young generation does not count: it keeps its size as long as a host has any work.
    const old = getHeapSpaceStatistics().filter(({ space_name }) => !space_name.startsWith("new_"));
    const bytes = old.reduce((sum, space) => sum + space.space_used_size, 0);
    const isLarge = bytes >= large.bytes / (percent === growthPercent.large ? 2 : 1);
    const due = growthPercent[isLarge ? "large" : role];
    if (due !== percent) setFlagsFromString(`--heap-growing-percent=${due}`);
    percent = due;
  }, large.everyMs).unref();
}
