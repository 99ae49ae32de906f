import { join } from "node:path";
import { SnapshotService } from "../../src/app/host/committee/index.ts";
import { SharedEffects } from "../../src/app/host/node/roles/effects.ts";
import { Reader } from "../../src/app/host/node/roles/reader.ts";
import { Writer } from "../../src/app/host/node/roles/writer.ts";
import { HostStore } from "../../src/app/host/store/index.ts";
import { CatchUp } from "../../src/app/host/sync/index.ts";
import { SnapshotGate } from "../../src/app/host/sync/snapshot-gate.ts";
import { ok, type Result } from "../../src/core/base/index.ts";
import { Proposer } from "../../src/core/dag/proposer.ts";
import { postMessage } from "../walk/post-message.ts";
import type { EpochPoint, Tap, TapListener } from "../walk/tap.ts";
import { type Life, life, plan } from "./events.ts";
import { storeIn } from "./hosts.ts";

type Role = Pick<Writer, "state" | "order"> & { start(): unknown };

/** Host → its newest role, and the process that runs it. */
const roles = new Map<string, { readonly role: Role; readonly process: Life }>();
let observer: { readonly listener: TapListener; readonly process: Life } | undefined;
let isBypassed = false;
let watcher: ((host: string, point: EpochPoint) => void) | undefined;

/** Reports a point whenever a method is called. */
function markPoint<T extends object>(prototype: T, method: keyof T, point: EpochPoint): void {
  const original = prototype[method] as (...args: unknown[]) => unknown;
  Reflect.set(prototype, method, function (this: T, ...args: unknown[]): unknown {
    watcher?.(life().name, point);
    return original.apply(this, args);
  });
}

markPoint(CatchUp.prototype, "leave", "leaving");
markPoint(HostStore.prototype, "recover", "opening");
markPoint(SnapshotService.prototype, "start", "snapshot");
markPoint(SnapshotGate.prototype, "put", "piece");
markPoint(SnapshotGate.prototype, "install", "installing");

const pointsByEvent: Readonly<Record<string, EpochPoint>> = {
  "epoch-ended": "last batch",
  "snapshot-named": "snapshot named",
};

function instrument(prototype: Role): void {
  const { start, order } = prototype;
  prototype.start = function (this: Role): unknown {
    roles.set(life().name, { role: this, process: life() });
    return start.call(this);
  };
  prototype.order = function (this: Role, kind: number, bytes: Uint8Array): Result<void> {
    const isTaken = !isBypassed && observer?.listener.onSubmit({ host: life().name, kind, bytes });
    return isTaken === true ? ok(undefined) : order.call(this, kind, bytes);
  };
}

instrument(Writer.prototype);
instrument(Reader.prototype);

const { perform } = SharedEffects.prototype;
SharedEffects.prototype.perform = function (this: SharedEffects, effect): void {
  if (effect.type === "mirror") observer?.listener.onEvent(life().name, effect.event);
  const point = effect.type === "mirror" ? pointsByEvent[effect.event.type] : undefined;
  if (point !== undefined) watcher?.(life().name, point);
  perform.call(this, effect);
};

let backdater: string | undefined;
/** Proposer → when it signed its last block by its own clock, and how much time was hidden from it, milliseconds. */
const hiddenTimes = new WeakMap<Proposer, { signedAtMs: number; hiddenMs: number }>();
const visiblePauseMs = 10_000;

const { next } = Proposer.prototype;
Proposer.prototype.next = function (this: Proposer, state, now) {
  if (life().name !== backdater) return next.call(this, state, now);
  const time = hiddenTimes.get(this) ?? { signedAtMs: now.monotonicMs, hiddenMs: 0 };
  hiddenTimes.set(this, time);
  time.hiddenMs = Math.max(time.hiddenMs, now.monotonicMs - time.signedAtMs - visiblePauseMs);
  const monotonicMs = now.monotonicMs - time.hiddenMs;
  const proposal = next.call(this, state, { ...now, monotonicMs });
  if (proposal?.kind === "block") time.signedAtMs = monotonicMs;
  if (proposal?.kind === "wait") return { ...proposal, untilMs: proposal.untilMs + time.hiddenMs };
  return proposal;
};

/** Begins with a new machine, which nobody observes. */
export function resetTap(): void {
  roles.clear();
  observer = undefined;
  backdater = undefined;
  watcher = undefined;
}

/** The tap of the simulated machine. */
export const tap: Tap = {
  listen: (listener) => {
    observer = { listener, process: life() };
  },
  submit: (submission, writers) => {
    const running = roles.get(submission.host);
    if (running === undefined) return;
    const submit = (): void => {
      const role = roles.get(submission.host)?.role ?? running.role;
      isBypassed = true;
      const submitted = role.order(submission.kind, submission.bytes);
      isBypassed = false;
      if (!submitted.ok) void postMessage(submission, writers);
    };
    plan(0, submit, running.process);
  },
  hidePauses: (host) => {
    backdater = host;
  },
  watch: (onPoint) => {
    const own = life();
    watcher = (host, point) => void plan(0, () => watcher && onPoint(host, point), own);
    return () => {
      watcher = undefined;
    };
  },
  later: (ms, work) => void plan(ms, () => void work(), observer?.process),
  replica: ({ name, home }) => {
    const [running, store] = [roles.get(name), storeIn(join(home, "data", "state"))];
    if (running === undefined || running.process.isOver || store === undefined) return undefined;
    return { state: running.role.state, get: (key) => store.get(key) };
  },
};
