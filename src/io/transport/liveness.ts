/** How often {@link Liveness.tick} is called, milliseconds. */
export const livenessTickMs = 1000;
/** Ticks without sending after which a heartbeat is due, and ticks without receiving after which a probe is due. */
const idleTicks = 5;
/** Ticks without a received byte after which a link is dead. */
const silentTicksMax = 15;
/** Slowest assumed link (32 kbit/s). It sets the time allowed to deliver the bytes that were sent ahead of a probe. */
const bytesPerTickMin = 4000;
/** More heartbeats within one tick are a flood. Those of an honest peer pile up only while this host is not reading. */
const heartbeatsPerTickMax = 1024;

/** What a link must do at a tick. */
export type LivenessAction = "wait" | "send" | "drop";

/**
 * Detects a link that has died without a reset. TCP takes about 15 minutes for that while data is unacknowledged. Time
 * is counted in ticks, so a process that was suspended does not blame its peers for the pause.
 */
export interface Liveness {
  /** The frame to write when {@link tick} returns `send`. */
  readonly keepAliveFrame: Uint8Array;
  /** Records a frame that was written. */
  onSent(frame: Uint8Array): void;
  /** Records received bytes, which need not complete a frame. */
  onBytes(): void;
  /** Records a received frame. Returns whether to deliver it to the host. */
  onFrame(frame: Uint8Array): boolean;
  /** `isReading` is false while back-pressure pauses the link: silence then says nothing about the peer. */
  tick(isReading: boolean): LivenessAction;
}

/** Liveness of a link on which both ends send an empty frame when they have nothing else to send. */
export class Heartbeats implements Liveness {
  readonly keepAliveFrame: Uint8Array = new Uint8Array(0);
  #unsentTicks = 0;
  #silentTicks = 0;
  #heartbeats = 0;

  onSent(): void {
    this.#unsentTicks = 0;
  }

  onBytes(): void {
    this.#silentTicks = 0;
  }

  onFrame(frame: Uint8Array): boolean {
    // The host counts the empty frames of a flood as faults.
    return frame.length > 0 || ++this.#heartbeats > heartbeatsPerTickMax;
  }

  tick(isReading: boolean): LivenessAction {
    this.#heartbeats = 0;
    this.#silentTicks = isReading ? this.#silentTicks + 1 : 0;
    if (this.#silentTicks > silentTicksMax) return "drop";
    return ++this.#unsentTicks >= idleTicks ? "send" : "wait";
  }
}

/** The messages `probe` and `probed` (`docs/spec/wire.md`). */
const probe = Uint8Array.of(0x81, 8);
const probed = Uint8Array.of(0x81, 9);

const isMessage = (frame: Uint8Array, message: Uint8Array): boolean =>
  frame.length === 2 && frame[0] === message[0] && frame[1] === message[1];

/**
 * Liveness of a link to a release without heartbeats, which responds to the failure detector's `probe`. A probe waits
 * behind everything that was sent before it, so the timeout grows with the bytes that the peer has not confirmed.
 */
export class Probes implements Liveness {
  readonly keepAliveFrame: Uint8Array = probe;
  #silentTicks = 0;
  #sentBytes = 0;
  /** Bytes sent before the newest probe. */
  #probedBytes = 0;
  /** Bytes that the peer has certainly received. */
  #confirmedBytes = 0;
  /** Probes without a response, including those of the failure detector. */
  #pendingProbes = 0;
  /** Unconfirmed bytes ahead of the first probe since the peer was last heard; `undefined` without such a probe. */
  #bytesAhead: number | undefined;

  onSent(frame: Uint8Array): void {
    if (!isMessage(frame, probe)) {
      this.#sentBytes += frame.length;
      return;
    }
    this.#pendingProbes++;
    this.#probedBytes = this.#sentBytes;
    this.#bytesAhead ??= this.#sentBytes - this.#confirmedBytes;
  }

  onBytes(): void {
    this.#silentTicks = 0;
    this.#bytesAhead = undefined;
  }

  onFrame(frame: Uint8Array): boolean {
    if (isMessage(frame, probed) && this.#pendingProbes > 0 && --this.#pendingProbes === 0)
      this.#confirmedBytes = this.#probedBytes;
    return true;
  }

  tick(isReading: boolean): LivenessAction {
    // A probe before this host's hello would be a fault.
    if (!isReading || this.#sentBytes === 0) {
      this.#silentTicks = 0;
      return "wait";
    }
    const timeoutTicks = silentTicksMax + Math.floor((this.#bytesAhead ?? 0) / bytesPerTickMin);
    if (++this.#silentTicks > timeoutTicks) return "drop";
    if (this.#bytesAhead !== undefined) return "wait";
    // Probing a busy link keeps the unconfirmed bytes few, and so the timeout short.
    const isBusy =
      this.#pendingProbes === 0 && this.#sentBytes - this.#probedBytes >= bytesPerTickMin;
    return isBusy || this.#silentTicks >= idleTicks ? "send" : "wait";
  }
}
