import { readMirrorState } from "../../src/app/host/store/index.ts";
import type { SimStateStore } from "./stores.ts";

interface ComparedHost {
  readonly id: string;
  readonly state: SimStateStore;
}

/**
 * I9: at one position in the order, all hosts store the same replicated state, byte for byte. Hosts are seldom at one
 * position at one time, so it records each position that they pass. A host that had no partner fails too.
 */
export class StateComparison {
  readonly #hosts: readonly ComparedHost[];
  readonly #imageOf: (state: SimStateStore) => string;
  /** Position → host → its state there. */
  readonly #images = new Map<string, Map<string, readonly string[]>>();
  /** One copy of each line. Whole images of a busy network would take gigabytes. */
  readonly #lines = new Map<string, string>();

  /** Begins to record. `imageOf` returns the replicated entries of a store, one in each line. */
  constructor(hosts: readonly ComparedHost[], imageOf: (state: SimStateStore) => string) {
    this.#hosts = hosts;
    this.#imageOf = imageOf;
    for (const host of hosts) host.state.onStateWritten = () => this.#record(host);
  }

  #record({ id, state }: ComparedHost): void {
    const stored = readMirrorState(state);
    if (stored === undefined) return;
    const position = `commit ${stored.commit.index}${stored.membership.next ? ", the end of an epoch" : ""}`;
    const images = this.#images.get(position) ?? new Map<string, readonly string[]>();
    const lines = this.#imageOf(state)
      .split("\n")
      .map((line) => this.#intern(line));
    this.#images.set(position, images.set(id, lines));
  }

  #intern(line: string): string {
    // A slice would keep its whole image in memory.
    const copy = this.#lines.get(line) ?? Buffer.from(line).toString();
    this.#lines.set(copy, copy);
    return copy;
  }

  /** Stops recording, and describes the first difference. Every host must have been compared with the writer `reference`. */
  end(reference: string): string | undefined {
    for (const host of this.#hosts) {
      this.#record(host);
      host.state.onStateWritten = undefined;
    }
    for (const [position, images] of this.#images) {
      const difference = differenceIn(images);
      if (difference !== undefined) return `at ${position}, ${difference}`;
    }
    const linked = this.#comparedWith(reference);
    const alone = this.#hosts.find(({ id }) => !linked.has(id));
    return alone && `${alone.id} shares no position with ${reference}`;
  }

  /** Two hosts that each agree with a third one count as compared. */
  #comparedWith(reference: string): ReadonlySet<string> {
    const groups = [...this.#images.values()].map((images) => [...images.keys()]);
    const linked = new Set([reference]);
    for (const id of linked)
      for (const other of groups.filter((group) => group.includes(id)).flat()) linked.add(other);
    return linked;
  }
}

function differenceIn(images: ReadonlyMap<string, readonly string[]>): string | undefined {
  const [[firstId, expected] = ["", []], ...others] = images;
  for (const [id, lines] of others) {
    const line = lines.find((entry, i) => entry !== expected[i]);
    if (line !== undefined || lines.length < expected.length)
      return `${id} has another state than ${firstId}: ${line?.slice(0, 200) ?? "a missing line"}`;
  }
  return undefined;
}
