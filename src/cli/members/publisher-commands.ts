import type { Command } from "commander";
import * as v from "valibot";
import { askAny, changePublisher, type Trust } from "../../app/client/trees/index.ts";
import { ConfigError } from "../../app/shared/genesis/index.ts";
import { askJson, ServerError } from "../../app/shared/http/index.ts";
import { fromBase64, limits, type PublicKey } from "../../core/base/index.ts";
import {
  isTreePattern,
  readUpdate,
  type SignedUpdate,
  signApproval,
  termsOf,
  type UpdateRecord,
  unsealedTreeName,
} from "../../core/mirror/index.ts";
import { groupsOf } from "../../core/split/index.ts";
import { byId } from "../lib/by-id.ts";
import { changesOf } from "../lib/change-list.ts";
import {
  type CommonOptions,
  keyOf,
  secondsFlag,
  serversOf,
  trustOf,
  withOutput,
  withTrust,
} from "../lib/context.ts";
import { note, say, sayJson, sayTable } from "../lib/output.ts";
import { publicKeyIn } from "../lib/public-key.ts";
import { natural } from "../trees/reading.ts";
import { decideWith, newestTrust, publicKeyFlag } from "./change.ts";

interface RightsOptions extends CommonOptions {
  readonly name: string;
  readonly perHour?: number;
  readonly with?: readonly PublicKey[];
  readonly needs?: number;
  readonly until?: number;
}

/** Verbs for the rights of publishers, and for updates that several of them must sign. */
export function publisherCommands(program: Command): void {
  const publisher = program
    .command("publisher")
    .description("rights of publishers: who may write which tree");
  withOutput(
    withTrust(
      publisher
        .command("grant <public-key> <trees...>")
        .description("allow a key to write trees: names, prefixes ending in *, or TREE/PATH"),
    ),
  )
    .option("--key <file>", "key file of the administrator")
    .option("--name <name>", "name shown to people", "publisher")
    .option("--per-hour <updates>", "most updates accepted from the key in an hour", natural)
    .option("--until <time>", "let the right expire after this time, such as 90d", secondsFlag)
    .option("--with <key...>", "public keys that share this right", publicKeyFlag)
    .option("--needs <count>", "how many of these keys must sign each update", natural)
    .action((key: string, trees: string[], options: RightsOptions) =>
      changeRights(key, trees, options),
    );
  withOutput(
    withTrust(publisher.command("revoke <public-key>").description("revoke all rights of a key")),
  )
    .option("--key <file>", "key file of the administrator")
    .action((key: string, options: CommonOptions) =>
      changeRights(key, [], { ...options, name: "" }),
    );
  withOutput(
    withTrust(
      publisher
        .command("ls")
        .description("list publishers and their trees, as one server reports them, unverified"),
    ),
  ).action(list);
  withOutput(
    withTrust(
      publisher
        .command("pending")
        .description("list updates that wait for signatures of other publishers"),
    ),
  ).action(showPending);
  withOutput(
    withTrust(
      publisher
        .command("approve <update>")
        .description("list what another publisher's update changes, and sign it"),
    ),
  )
    .option("--key <file>", "key file of the publisher")
    .action(approve);
}

interface PolicyAnswer {
  readonly publishers: readonly {
    readonly key: string;
    readonly name: string;
    readonly trees: readonly string[];
    readonly perHour?: number;
    readonly untilMs?: number;
    readonly approval?: { readonly needs: number; readonly of: readonly string[] };
  }[];
}

async function list(options: CommonOptions): Promise<void> {
  const trust = await trustOf(options);
  const policy = await policyOf(options, trust);
  if (options.output === "json") return sayJson(policy);
  sayTable(
    ["name", "trees", "per hour", "until", "signatures", "key"],
    policy.publishers.map(
      ({ name, trees, perHour = limits.updatesPerHour, untilMs, approval, key }) => [
        name,
        trees.join(" "),
        `${perHour} updates`,
        untilMs === undefined ? "" : new Date(untilMs).toISOString(),
        approval === undefined ? "" : `${approval.needs} of ${approval.of.length}`,
        key,
      ],
    ),
  );
}

/** Asks a server for the policy. It is not verified. */
async function policyOf(options: CommonOptions, trust: Trust): Promise<PolicyAnswer> {
  const { answer } = await askAny(serversOf(options, trust), (server, signal) =>
    askJson<PolicyAnswer>(`${server}/.smalti/v1/policy`, { signal }),
  );
  return answer;
}

/** Says which rights a change ends: the trees that it names replace those that the key had before. */
async function warnOfLoss(
  [key, trees]: readonly [PublicKey, readonly string[]],
  options: RightsOptions,
  trust: Trust,
): Promise<void> {
  const policy = await policyOf(options, trust).catch(() => undefined);
  const before = policy?.publishers.find((one) => one.key === key);
  const lost = before?.trees.filter((one) => !trees.includes(one)) ?? [];
  if (trees.length === 0 && policy !== undefined && before === undefined)
    note(
      `${key} had no rights, as a server reports; list those who have some with: smalti publisher ls`,
    );
  if (trees.length > 0 && before !== undefined) warnOfFreedom(before, options);
  if (trees.length > 0 && lost.length > 0)
    note(
      `this replaces the earlier rights of the key: it may no longer write ${lost.join(", ")}; to keep them, name all trees: smalti publisher grant ${key} ${[...new Set([...(before?.trees ?? []), ...trees])].join(" ")}`,
    );
}

/** Says which conditions of the earlier rights end, because the new ones do not repeat them. */
function warnOfFreedom(before: PolicyAnswer["publishers"][number], options: RightsOptions): void {
  const { needs = 1, perHour, until } = options;
  const dropped = [
    ...((before.approval?.needs ?? 1) > needs
      ? [`the signatures of ${before.approval?.needs} publishers (--with, --needs)`]
      : []),
    ...(before.untilMs !== undefined && until === undefined ? ["their end (--until)"] : []),
    ...(before.perHour !== undefined && perHour === undefined ? ["the limit (--per-hour)"] : []),
  ];
  if (dropped.length > 0)
    note(
      `this drops conditions of the earlier rights: ${dropped.join(", ")}; to keep them, repeat them`,
    );
}

async function changeRights(
  text: string,
  trees: readonly string[],
  options: RightsOptions,
): Promise<void> {
  const key = publicKeyIn(text);
  const odd = trees.find((pattern) => !isTreePattern(pattern));
  if (odd !== undefined)
    throw new ConfigError(
      "USAGE",
      `${JSON.stringify(odd)} names no tree: separate names with blanks; docs/reference/cli.md has all forms`,
    );
  const trust = await newestTrust(options);
  await warnOfLoss([key, trees], options, trust);
  const administrator = await keyOf(options, "administrator");
  const { name, perHour, with: others = [], needs = 1, until } = options;
  const hasConditions = others.length > 0 || until !== undefined || needs > 1;
  // A policy record holds neither conditions nor several administrators' signatures. A proposed change does.
  if (trust.network.configuration.threshold > 1 || hasConditions) {
    const untilMs = until === undefined ? undefined : Date.now() + until * 1000;
    const publishers = [key, ...others];
    const change = { kind: "grant", publishers, needs, name, trees, perHour, untilMs } as const;
    return void (await decideWith(change, [administrator], options));
  }
  const { signer } = administrator;
  const { verified } = await changePublisher({
    trust,
    writers: serversOf(options, trust),
    signer,
    publisher: key,
    name,
    trees,
    perHour,
  });
  if (options.output === "json") return sayJson({ height: verified.height, publisher: key, trees });
  say(
    trees.length === 0
      ? `${key} has no rights any more (height ${verified.height})`
      : `${key} may write ${trees.join(", ")} (height ${verified.height})`,
  );
}

// ── updates that several publishers sign ──

/** An update that waits for signatures, as its publisher signed it. Who else signed is the server's word. */
interface Waiting {
  readonly update: SignedUpdate;
  readonly approvedBy: readonly string[];
  readonly missing: number;
}

const pendingSchema = v.object({
  pending: v.array(
    v.object({
      record: v.string(),
      approvedBy: v.array(v.string()),
      missingApprovals: v.number(),
    }),
  ),
});

/** Lists the updates that a server presents. Leaves out those that no publisher signed for this network. */
async function pendingOf(options: CommonOptions, trust: Trust): Promise<readonly Waiting[]> {
  const { answer } = await askAny(serversOf(options, trust), async (server, signal) => {
    const json = await askJson<unknown>(`${server}/.smalti/v1/pending`, { signal });
    const read = v.safeParse(pendingSchema, json);
    if (read.success) return read.output.pending;
    throw new ServerError(server, 200, "MALFORMED", "the answer is not a list of updates");
  });
  const groups = groupsOf(trust.network);
  return answer.flatMap(({ record, approvedBy, missingApprovals: missing }) => {
    const update = readUpdate(fromBase64(record) ?? new Uint8Array(0), groups, trust.verifier);
    return update.ok ? [{ update: update.value, approvedBy, missing }] : [];
  });
}

async function showPending(options: CommonOptions): Promise<void> {
  const pending = await pendingOf(options, await newestTrust(options));
  if (options.output === "json")
    return sayJson(
      pending.map(({ update: { id, record }, approvedBy, missing }) => {
        const { publisher, tree, changes } = record;
        return { id, publisher, tree, changes, approvedBy, missingApprovals: missing };
      }),
    );
  if (pending.length === 0) return say("no update waits for a signature");
  sayTable(
    ["update", "tree", "by", "missing"],
    pending.map(({ update: { id, record }, missing }) => [
      id.slice(0, 16),
      record.tree,
      record.publisher.slice(0, 16),
      `${missing} signature${missing === 1 ? "" : "s"}`,
    ]),
  );
}

/** Says what cannot be seen in the changes of an update: that it seals a release, or opens one. */
function tellEmbargo(record: UpdateRecord): void {
  const terms = termsOf(record);
  if (terms === undefined) return;
  const tree = unsealedTreeName(record.tree);
  const time = new Date(terms.untilMs).toISOString();
  note(
    terms.sealed === undefined
      ? `this changes when the sealed release for ${tree} appears: ${terms.untilMs === 0 ? "at once" : time}`
      : `this seals a release for ${tree} until ${time}. You cannot see its content, and your signature counts for it too`,
  );
}

async function approve(text: string, options: CommonOptions): Promise<void> {
  const trust = await newestTrust(options);
  const { signer } = await keyOf(options, "publisher");
  const chosen = byId(await pendingOf(options, trust), text, {
    idOf: ({ update }) => update.id,
    what: "pending update",
    next: "list them with: smalti publisher pending",
  });
  const servers = serversOf(options, trust);
  const { update, missing } = chosen;
  const { id, record } = update;
  // The signature covers the id, the id the record, and the record the digest of this list.
  const { list } = await changesOf(record, servers);
  tellEmbargo(record);
  note(`update ${id.slice(0, 16)} by ${record.publisher.slice(0, 16)} changes:`);
  for (const { path, leaf } of list.changes)
    note(`${leaf === undefined ? "D" : "M"} ${record.tree}/${path}`);
  const body = Buffer.from(signApproval(id, signer));
  const headers = { "content-type": "application/octet-stream" };
  await askAny(servers, (server) =>
    askJson(`${server}/.smalti/v1/approvals`, { method: "POST", headers, body }),
  );
  if (options.output === "json") return sayJson({ id, missing: missing - 1 });
  say(
    missing > 1
      ? `signed; signatures still missing: ${missing - 1}`
      : `signed; ${record.tree} changes once the signature is ordered`,
  );
}
