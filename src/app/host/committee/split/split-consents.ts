import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { fromBase64, toBase64 } from "../../../../core/base/index.ts";
import type { Network } from "../../../../core/committee/index.ts";
import type { Verifier } from "../../../../core/crypto/index.ts";
import { readPlan, type SplitPlan } from "../../../../core/split/index.ts";
import { type LoadedKey, replaceFile, unlessAbsent } from "../../../../io/files/index.ts";
import type { WriterRole } from "../../loop/index.ts";

/** Where the consents of a host's operator are stored. */
export interface ConsentStorage {
  readonly dataDirectory: string;
  readonly nodeKey: Pick<LoadedKey, "publicKey">;
}

/** The first line is the key of the host, so that a copy of its data consents for nobody else. Each other line is a plan. */
const consentsFile = ({ dataDirectory }: ConsentStorage): string =>
  join(dataDirectory, "split-consents");

/** Replaces the plans to which the operator has consented. They are durable when the promise resolves. */
export function saveConsents(storage: ConsentStorage, plans: readonly SplitPlan[]): Promise<void> {
  const lines = [storage.nodeKey.publicKey, ...plans.map(({ wire }) => toBase64(wire))];
  return replaceFile(consentsFile(storage), `${lines.join("\n")}\n`);
}

/** Restores the operator's consents when a writer starts. The writer withdraws those whose plan has become outdated. */
export async function restoreConsents(
  host: ConsentStorage & { readonly network: Network; readonly verifier: Verifier },
  writer: Pick<WriterRole, "push">,
): Promise<void> {
  const text = (await unlessAbsent(consentsFile(host), (path) => readFile(path, "utf8"))) ?? "";
  const [owner, ...lines] = text.trimEnd().split("\n");
  if (owner !== host.nodeKey.publicKey) return;
  for (const line of lines) {
    // Plans of earlier epochs and groups do not verify.
    const plan = readPlan(fromBase64(line) ?? new Uint8Array(0), host);
    if (!plan.ok) continue;
    writer.push({ type: "split-plan", wire: plan.value.wire });
    writer.push({ type: "split-join", plan: plan.value.id });
  }
}
