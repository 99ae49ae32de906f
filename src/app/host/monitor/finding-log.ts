import { every, type Service } from "../../shared/async/index.ts";
import {
  kindOfSymptom,
  type Symptom,
  type SymptomCode,
  symptomFinding,
} from "../../shared/health/index.ts";

/** Longer than most starts and epoch changes, whose passing symptoms are thus not logged; milliseconds. */
const pollMs = 5000;

type Write = (fields: object, message: string) => void;

/** Logs each of a host's own findings when it begins, and when it ends. */
export class FindingLog implements Service {
  readonly #log: { readonly info: Write; readonly warn: Write };
  readonly #read: () => Promise<readonly Symptom[]>;
  /** Bound: the codes. */
  #open: ReadonlySet<SymptomCode> = new Set();

  constructor(
    log: { readonly info: Write; readonly warn: Write },
    read: () => Promise<readonly Symptom[]>,
  ) {
    this.#log = log;
    this.#read = read;
  }

  start(signal: AbortSignal): void {
    void every(pollMs, signal, () => this.poll());
  }

  async poll(): Promise<void> {
    // The store is closed for a moment between two epochs.
    const symptoms = await this.#read().catch(() => undefined);
    if (symptoms === undefined) return;
    const current = new Map(symptoms.map((symptom) => [symptom.code, symptom]));
    for (const [code, symptom] of current) {
      if (this.#open.has(code)) continue;
      const level = kindOfSymptom(symptom).severity === undefined ? "warn" : "info";
      const { next } = symptomFinding("", symptom);
      this.#log[level]({ finding: code, why: symptom.evidence, next }, "a finding begins");
    }
    for (const code of this.#open)
      if (!current.has(code)) this.#log.info({ finding: code }, "a finding has ended");
    this.#open = new Set(current.keys());
  }
}
