// Compares the output that a page shows with what a command has printed.

/** What differs from run to run: keys and digests, times, durations, sizes, heights and ports. */
const varying =
  /\b[0-9a-f]{16,}\b|\b[0-9A-F]{40}\b|\d{4}-\d\d-\d\d[T ][\d:.]+Z?|[\d.]+ (?:ms|s|B|[kKMG]i?B)\b|(?<=height )\d+|\d+(?= of \d+ writers cosigned)|^ ?\d+(?= +20\d\d-)|(?<=127\.0\.0\.1:)\d+/g;

const normalise = (line: string): string => line.replace(varying, "#").replace(/\s+/g, " ").trim();

/** `…` stands for any text, and for the hexadecimal digits that precede it. */
function patternOf(line: string): RegExp {
  const parts = line.replace(/\b[0-9a-f]{4,}…/g, "…").split("…");
  return new RegExp(`^${parts.map((part) => RegExp.escape(normalise(part))).join(".*")}$`);
}

/** Returns the first shown line that was not printed after the one before it. A page may leave lines out. */
export function missingLine(shown: readonly string[], printed: string): string | undefined {
  const lines = printed.split("\n").map(normalise);
  let next = 0;
  return shown.find((line) => {
    if (line.trim() === "…") return false;
    const pattern = patternOf(line);
    next = lines.findIndex((one, i) => i >= next && pattern.test(one)) + 1;
    return next === 0;
  });
}
