import type { ReportSources } from "../../app/client/health/index.ts";
import {
  confirmedRow,
  embargoRemedy,
  embargoText,
  fetchEmbargoReports,
  fetchKeyReports,
  isStillEncrypted,
  keyRemedy,
} from "../../app/client/health/index.ts";
import {
  type EpochConfiguration,
  epochOf,
  keepsTooFewHolders,
} from "../../core/committee/index.ts";
import { thresholdKeyHolders } from "../../core/mirror/index.ts";

/** Lists the threshold keys and embargoes that a refounding with these members would lose, each with its remedy. */
export async function secretsLostWith(
  members: EpochConfiguration["members"],
  sources: ReportSources,
): Promise<readonly string[]> {
  const { network } = sources;
  // One surviving host is enough for a refounding, so it must be enough for a warning.
  const anyServer = { ...sources, enough: 1 };
  const [keys, embargoes] = await Promise.all([
    fetchKeyReports(anyServer),
    fetchEmbargoReports(anyServer),
  ]);
  const lostKeys = keys.flatMap(({ rows }) => {
    const { name, publicKey, epoch } = rows.reduce((a, b) => (b.epoch > a.epoch ? b : a));
    const configuration = epochOf(network, epoch)?.configuration;
    if (publicKey === undefined || configuration === undefined) return [];
    const holders = thresholdKeyHolders(configuration);
    if (!keepsTooFewHolders(network, { epoch, holders }, members)) return [];
    return `key ${name} is lost with this refounding: it needs ${holders.threshold} of its shareholders in the new committee. Updates that it must sign wait until you ${keyRemedy(name, publicKey)}`;
  });
  const lostEmbargoes = embargoes.flatMap((reports) => {
    const row = confirmedRow(reports, isStillEncrypted);
    if (row === undefined || !isStillEncrypted(row)) return [];
    const { epoch = network.epoch, needs: threshold, id } = row;
    if (!keepsTooFewHolders(network, { epoch, holders: { threshold } }, members)) return [];
    return `${embargoText(row)} cannot be decrypted after this refounding: it needs ${threshold} of its shareholders in the new committee. Afterwards: ${embargoRemedy(id)}`;
  });
  return [...lostKeys, ...lostEmbargoes];
}
