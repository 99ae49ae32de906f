import { parseTime } from "./time-text.ts";

/**
 * The tree whose files name heights: `snapshots/NAME` holds a height in decimal digits. As files, names get ordering,
 * access control, proofs and history without rules of their own.
 */
export const snapshotsTree = "snapshots";

/** What follows the `@` in the first segment of a URL. */
export type Pin =
  | { readonly kind: "height"; readonly height: number }
  /** POSIX milliseconds. */
  | { readonly kind: "time"; readonly tsMs: number }
  /** A waiting period. */
  | { readonly kind: "delay"; readonly periodMs: number }
  | { readonly kind: "name"; readonly name: string };

const unitMs = { s: 1000, m: 60_000, h: 3_600_000, d: 86_400_000 } as const;

/** Parses `17`, `-7d`, `2026-11-20T12:00+01:00`, `2026-11-20` (midnight UTC) or `release-3`. Else returns `undefined`. */
export function parsePin(text: string): Pin | undefined {
  if (/^\d{1,15}$/.test(text)) return { kind: "height", height: Number(text) };
  const [, count, unit] = /^-([1-9]\d{0,6})([smhd])$/.exec(text) ?? [];
  if (count !== undefined)
    return { kind: "delay", periodMs: Number(count) * unitMs[unit as keyof typeof unitMs] };
  // No names of zones: a URL must mean the same on every host.
  if (/^\d{4}-[\d:.,+TZ -]{5,40}$/i.test(text)) {
    const tsMs = parseTime(text) ?? parseTime(`${text}Z`) ?? parseTime(`${text}T00:00Z`);
    return tsMs === undefined ? undefined : { kind: "time", tsMs };
  }
  return /^[A-Za-z][\w.-]{0,62}$/.test(text) ? { kind: "name", name: text } : undefined;
}
