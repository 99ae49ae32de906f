import { limits } from "../../../../core/base/index.ts";
import { type Pin, parsePin, snapshotsTree } from "../../../shared/api/index.ts";
import type { PinnedTrees } from "../../store/index.ts";
import { type Refusal, refusalIfDropped } from "../refuse.ts";
import type { DelayedHeights, TreeHost } from "./tree-host.ts";
import { readerFor } from "./tree-host.ts";

/** Splits `/@PIN/rest`. Returns `undefined` for a URL without a pin. */
function splitPin(
  path: string,
): { readonly pin: Pin | undefined; readonly rest: string } | undefined {
  const [, text, rest] = /^\/@([^/]+)(\/.*)?$/.exec(path) ?? [];
  return text === undefined ? undefined : { pin: parsePin(text), rest: rest ?? "/" };
}

/** Returns the height that `snapshots/NAME` holds in the newest state, or `undefined` if there is no such file. */
async function namedHeight(
  host: TreeHost,
  newest: PinnedTrees,
  name: string,
): Promise<number | undefined> {
  const entry = host.archive.entry(newest, snapshotsTree, [name]);
  if (entry?.kind !== "file" || entry.size > limits.nameBytesMax) return undefined;
  const pieces: Uint8Array[] = [];
  for await (const piece of readerFor(host, entry).stream(entry.digest, 0, entry.size))
    pieces.push(piece);
  const text = Buffer.concat(pieces).toString().trim();
  return /^\d{1,15}$/.test(text) ? Number(text) : undefined;
}

/** The trees at the height that a URL pins, and the rest of its path. */
interface PinnedState {
  readonly record: PinnedTrees;
  readonly rest: string;
  /** Whether the pin always names the same height. */
  readonly isImmutable: boolean;
  /** Whether the pin names a register, which may change without a new height. */
  readonly isRegister: boolean;
  readonly delayed?: DelayedHeights;
}

/** Returns the state that a URL pins with `/@…`, or `undefined` if it asks for the newest one. */
export async function pinnedState(
  host: TreeHost,
  path: string,
): Promise<PinnedState | Refusal | undefined> {
  const pinned = splitPin(path);
  if (host.enforcedPeriodMs !== undefined) return enforcedState(host, host.enforcedPeriodMs, path);
  if (pinned === undefined) return undefined;
  const { pin, rest } = pinned;
  return pin?.kind === "delay" ? delayedState(host, pin.periodMs, rest) : stateAt(host, pin, rest);
}

async function enforcedState(
  host: TreeHost,
  periodMs: number,
  path: string,
): Promise<PinnedState | Refusal> {
  const { pin, rest } = splitPin(path) ?? { pin: { kind: "delay", periodMs }, rest: path };
  if (pin?.kind === "delay") return delayedState(host, Math.max(periodMs, pin.periodMs), rest);
  return {
    status: 403,
    code: "NOT_ALLOWED",
    message:
      "this proxy enforces a waiting period, and serves no other height; remove the @ part of the URL",
  };
}

async function delayedState(
  host: TreeHost,
  periodMs: number,
  rest: string,
): Promise<PinnedState | Refusal> {
  const delayed = host.delayed?.(periodMs);
  const height = (await delayed?.heightOf(rest.split("/")[1] ?? "")) ?? 0;
  if (delayed === undefined || height === 0)
    return {
      status: 404,
      code: "NO_SUCH_HEIGHT",
      message:
        "the network is younger than the waiting period; wait, or ask the operator to run: smalti expedite TREE",
    };
  // An index that happens to remain would offer packages that are gone.
  if (host.keeps?.(height) === false)
    return {
      status: 410,
      code: "NOT_KEPT",
      message: `this host no longer retains height ${height}; use another mirror, or ask the operator to set [retain] waiting_period`,
    };
  const state = await stateAt(host, { kind: "height", height }, rest);
  return "code" in state ? state : { ...state, isImmutable: false, delayed };
}

/** A pin that names the same height for all trees. */
type CommonPin = Exclude<Pin, { kind: "delay" }>;

async function stateAt(
  host: TreeHost,
  pin: CommonPin | undefined,
  rest: string,
): Promise<PinnedState | Refusal> {
  const registerHeight = pin?.kind === "name" ? await host.registerHeight?.(pin.name) : undefined;
  const height = registerHeight ?? (pin === undefined ? undefined : await resolvePin(host, pin));
  if (height === undefined || height === 0)
    return {
      status: 404,
      code: "NO_SUCH_HEIGHT",
      message: "no height matches this number, time, name or waiting period (such as -7d)",
    };
  if (height > host.servedHeight)
    return {
      status: 404,
      code: "NOT_YET",
      message: `this host does not serve height ${height} yet; its newest is ${host.servedHeight}`,
    };
  await host.pin?.(height);
  const record = host.archive.height(height);
  if (record === undefined)
    return {
      status: 404,
      code: "NO_SUCH_HEIGHT",
      message: `this host has no record of height ${height}`,
    };
  const isPast = pin?.kind === "time" && height < host.servedHeight;
  const isImmutable = pin?.kind === "height" || isPast;
  return { record, rest, isImmutable, isRegister: registerHeight !== undefined };
}

/** Returns the refusal for a URL that lacked a directory, if it pins a height whose directories this host need not have. */
export async function droppedHeightRefusal(
  host: TreeHost,
  path: string,
): Promise<Refusal | undefined> {
  const pinned = await pinnedState(host, path);
  if (pinned === undefined || "code" in pinned) return undefined;
  return refusalIfDropped(host.archive, pinned.record.height);
}

async function resolvePin(host: TreeHost, pin: CommonPin): Promise<number | undefined> {
  if (pin.kind === "height") return pin.height;
  if (pin.kind === "time") return host.heightAt(pin.tsMs);
  const newest = host.archive.height(host.servedHeight);
  return newest && namedHeight(host, newest, pin.name);
}
