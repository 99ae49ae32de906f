/** Longest wait for an answer, milliseconds. */
const timeoutMs = 5000;
/** Longest answer that is read, and longest text, bytes. */
const [bytesMax, textMax] = [8 * 1024 * 1024, 2 * 1024 * 1024];

/** A host answered, but not with what was asked for. */
export class Refusal extends Error {
  override readonly name = "Refusal";
  readonly status: number;

  constructor(url: string, status: number) {
    super(`${url}: ${status}`);
    this.status = status;
  }
}

/** Asks a host. Its address may come from somebody else, so nothing about the user goes there. */
export async function ask(
  url: string,
  waitMs: number = timeoutMs,
  most: number = bytesMax,
): Promise<Uint8Array> {
  const answer = await fetch(url, {
    credentials: "omit",
    referrerPolicy: "no-referrer",
    redirect: "error",
    cache: "no-store",
    signal: AbortSignal.timeout(waitMs),
  });
  if (!answer.ok) throw new Refusal(url, answer.status);
  const pieces: Uint8Array[] = [];
  let length = 0;
  const reader = answer.body?.getReader();
  for (let next = await reader?.read(); next?.value !== undefined; next = await reader?.read()) {
    length += next.value.length;
    if (length > most) {
      await reader?.cancel();
      throw new Refusal(url, 413);
    }
    pieces.push(next.value);
  }
  const all = new Uint8Array(length);
  let at = 0;
  for (const piece of pieces) {
    all.set(piece, at);
    at += piece.length;
  }
  return all;
}

export async function askText(url: string, waitMs?: number): Promise<string> {
  return new TextDecoder().decode(await ask(url, waitMs, textMax));
}

/** JSON of a stranger: every field may have any type. */
export type Json = Readonly<Record<string, unknown>>;

export const isJson = (value: unknown): value is Json =>
  typeof value === "object" && value !== null;

export async function askJson(url: string, waitMs?: number): Promise<Json> {
  const value: unknown = JSON.parse(await askText(url, waitMs));
  return isJson(value) ? value : {};
}

/** Rows of one list that count. */
const rowsMax = 4096;

/** The rows of a list in JSON of a stranger. */
export function rowsIn(json: Json, field: string): readonly Json[] {
  const value = json[field];
  return Array.isArray(value) ? value.slice(0, rowsMax).filter(isJson) : [];
}

export const textIn = (json: Json, field: string): string | undefined => {
  const value = json[field];
  return typeof value === "string" ? value : undefined;
};

/** Time that others still have once one has answered, milliseconds. */
const graceMs = 700;

/** Returns the answers that arrive soon after the first one. Those that hang delay nobody. */
export async function promptly<T>(asked: readonly Promise<T>[]): Promise<readonly T[]> {
  const answers: T[] = [];
  const all = asked.map((one) => one.then((answer) => void answers.push(answer)));
  const first = Promise.any(asked).then(() => new Promise((done) => setTimeout(done, graceMs)));
  await Promise.race([Promise.allSettled(all), first]).catch(() => undefined);
  return [...answers];
}

/** Works on some items at a time. Failures are the caller's to catch. */
export async function inTurn<T>(
  items: readonly T[],
  atOnce: number,
  work: (item: T) => Promise<void>,
): Promise<void> {
  const waiting = [...items];
  const next = async (): Promise<void> => {
    for (let item = waiting.shift(); item !== undefined; item = waiting.shift()) await work(item);
  };
  await Promise.all(Array.from({ length: atOnce }, next));
}
