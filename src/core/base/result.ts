/** What is wrong with an input: a stable code, and a human-readable sentence. */
export interface Fault {
  readonly code: string;
  readonly detail: string;
}
/** A value, or why there is none. Faults of peers are values, never exceptions. */
export type Result<T, E = Fault> =
  { readonly ok: true; readonly value: T } | { readonly ok: false; readonly error: E };

/** A successful result. */
export function ok<T>(value: T): Result<T, never> {
  return { ok: true, value };
}
/** A failed result. */
export function fail(code: string, detail: string): Result<never, Fault> {
  return { ok: false, error: { code, detail } };
}
