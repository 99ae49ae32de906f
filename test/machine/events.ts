import { EventQueue } from "../../sim/kernel/event-queue.ts";

let lives = 0;

/** A process of the machine: a host, or a command that somebody typed. Its code runs only in events of its own. */
export class Life {
  readonly name: string;
  /** Different for each process, also if their names are equal. */
  readonly id: number = lives++;
  /** How far its clock is ahead of the true time, milliseconds. */
  skewMs = 0;
  #isOver = false;
  readonly #onEnd = new Set<() => void>();

  constructor(name: string) {
    this.name = name;
  }

  get isOver(): boolean {
    return this.#isOver;
  }

  /** Calls `what` when the process ends, in whatever way. Returns how to take that back. */
  atEnd(what: () => void): () => void {
    this.#onEnd.add(what);
    return () => void this.#onEnd.delete(what);
  }

  /** Ends the process at once. None of its timers, files and connections answers any more. */
  end(): void {
    this.#isOver = true;
    for (const what of this.#onEnd) what();
    this.#onEnd.clear();
  }
}

/** Something that happens at a certain time, in the process that it belongs to. */
export interface Event {
  readonly atMs: number;
  readonly order: number;
  readonly life: Life;
  readonly run: () => void;
  isCancelled: boolean;
}

const nextTurn = setImmediate;

let queue = new EventQueue<Event>();
let order = 0;
let nowMs = 0;
/** At first, whoever plays with the machine. */
let current = new Life("people");
/** Work of the real machine that the simulated one waits for. */
let held = 0;
let events = 0;

/** The true time, milliseconds since the machine began. */
export const trueMs = (): number => nowMs;
/** The process whose code runs now. */
export const life = (): Life => current;
/** Number of events so far. */
export const eventsSoFar = (): number => events;

/** Plans an event of a process, `ms` from now. */
export function plan(ms: number, run: () => void, of: Life = current): Event {
  const event = { atMs: nowMs + ms, order: order++, life: of, run, isCancelled: false };
  queue.push(event);
  return event;
}

/** Lets time stand still until work of the real machine is done. */
export function hold<T>(work: Promise<T>): Promise<T> {
  held++;
  return work.finally(() => {
    held--;
  });
}

/** Runs code as part of a process, and brings the outcome back to the one that asks. */
export function within<T>(of: Life, work: () => Promise<T>): Promise<T> {
  const asker = current;
  return new Promise((resolve, reject) => {
    const release = of.atEnd(() => plan(0, () => reject(new Error(`${of.name} was ended`)), asker));
    const begin = async (): Promise<void> => {
      try {
        const value = await work();
        plan(0, () => resolve(value), asker);
      } catch (error) {
        plan(0, () => reject(error), asker);
      }
      release();
    };
    plan(0, () => void begin(), of);
  });
}

/** Lets everything that an event began come to rest: promises, ticks, and what streams put off. */
async function settled(): Promise<void> {
  do await new Promise<void>((done) => nextTurn(done));
  while (held > 0);
}

/** Plays a new machine until `story` ends. Time jumps from one event to the next. */
export async function play<T>(story: () => Promise<T>): Promise<T> {
  queue = new EventQueue();
  nowMs = 0;
  events = 0;
  const people = new Life("people");
  current = people;
  let outcome: (() => T) | undefined;
  story().then(
    (value) => {
      outcome = () => value;
    },
    (error: unknown) => {
      outcome = () => {
        throw error;
      };
    },
  );
  await settled();
  while (outcome === undefined) {
    const event = queue.pop();
    if (event === undefined) throw new Error("everybody waits, and nothing will happen any more");
    if (event.isCancelled || event.life.isOver) continue;
    nowMs = event.atMs;
    current = event.life;
    events++;
    event.run();
    await settled();
  }
  people.end();
  return outcome();
}
