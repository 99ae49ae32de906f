// A node:test reporter for `scripts/test.mjs`: prints one JSON object about the whole run.
import { basename } from "node:path";

/** Number of characters of an error that the summary repeats. */
const reasonMax = 1500;

/** Adds the result of a test to the totals. */
function add({ totals, skipped, files, failures }, isGood, { file, name, nesting, skip, details }) {
  files[file] ??= { ms: 0, tests: [] };
  const ms = Math.round(details.duration_ms);
  if (nesting === 0) files[file].ms += ms;
  // A test can fail after it has called `skip`.
  if (isGood && skip !== undefined) skipped.push(String(skip));
  else if (details.type !== "suite") {
    totals[isGood ? "pass" : "fail"]++;
    files[file].tests.push([name, ms]);
  }
  const { error } = details;
  if (!isGood && error?.failureType !== "subtestsFailed") {
    const reason = String(error?.cause?.stack ?? error?.cause ?? error).slice(0, reasonMax);
    const exit = error?.signal ?? error?.exitCode;
    failures.push({
      file: basename(file),
      name,
      reason: exit ? `${reason} (exit: ${exit})` : reason,
    });
  }
}

// biome-ignore lint/style/noDefaultExport: node:test requires a default export
export default async function* (events) {
  const all = { totals: { pass: 0, fail: 0 }, skipped: [], files: {}, failures: [] };
  for await (const { type, data } of events)
    if (type === "test:pass" || type === "test:fail") add(all, type === "test:pass", data);
    // An error after the end of its test fails the process, and only this event gives the reason.
    else if (
      type === "test:diagnostic" &&
      /^(Error|Warning): .*asynchronous activity/.test(data.message)
    )
      all.failures.push({ name: "after a test", reason: data.message.slice(0, reasonMax) });
  yield JSON.stringify(all);
}
