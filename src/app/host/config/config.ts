import { readFile } from "node:fs/promises";
import { join, resolve } from "node:path";
import { parse, stringify } from "smol-toml";
import * as v from "valibot";
import { limits, savedText } from "../../../core/base/index.ts";
import { spreadingWays } from "../../../core/broadcast/index.ts";
import { labelNames } from "../../../core/committee/index.ts";
import { isTreeName, isTreePattern } from "../../../core/mirror/index.ts";
import { ConfigError, issueText } from "../../shared/genesis/index.ts";
import { type Tables, withEnvironment } from "./environment.ts";
import { addresses, endpoint, milliseconds, rounds, size, url } from "./values.ts";

/** Ways in which a host can lie, for exercises. */
export const lieKinds = [
  "corrupt",
  "stale",
  "equivocate",
  "withhold",
  "forget",
  "reopen",
  "drip",
] as const;

/** The settings of a host, as its file has them. */
export const schema = v.strictObject({
  version: v.literal(1, "this program supports version 1"),
  moniker: v.optional(
    v.pipe(v.string(), v.regex(/^[\w.-]{1,63}$/, "1…63 letters, digits, dots or dashes")),
    "smalti",
  ),
  role: v.picklist(["writer", "reader"]),
  /** Links between writers. */
  net: v.optional(v.strictObject({ listen: v.optional(endpoint, "127.0.0.1:26656") }), {}),
  /** Content and API, public. */
  http: v.optional(
    v.strictObject({
      listen: v.optional(endpoint, "127.0.0.1:8080"),
      /** Base URL by which clients reach this host, if it is behind a proxy. */
      external: v.optional(url),
      /** URLs of other mirrors, for the list that this host publishes. */
      mirrors: v.optional(v.pipe(v.array(url), v.maxLength(1000)), []),
      /** Registers that hold a height in decimal digits. `/@NAME/…` serves that height, and follows the register. */
      names: v.optional(
        v.pipe(v.array(v.pipe(v.string(), v.regex(/^[A-Za-z][\w.-]{0,62}$/))), v.maxLength(64)),
        [],
      ),
      /** The operator's own proxies. For their requests, `X-Forwarded-For` names the client. */
      proxies: v.optional(v.array(addresses), []),
    }),
    {},
  ),
  /** Health and metrics, never public. */
  admin: v.optional(
    v.strictObject({
      listen: v.optional(endpoint, "127.0.0.1:26660"),
      hosts: v.optional(v.array(v.string()), []),
    }),
    {},
  ),
  /** Answers to the question what time it is (Roughtime, RFC 10049), for other programs too. */
  time: v.optional(
    v.strictObject({
      /** Address for requests over UDP. Without it, the host answers only over `[http]`. */
      listen: v.optional(endpoint),
    }),
    {},
  ),
  /** Hosts that a reader follows. Empty: the writers while they have places, then other readers. */
  sync: v.optional(
    v.strictObject({
      from: v.optional(v.array(url), []),
      /** A host that lags by more commits than this starts from a snapshot of the state instead of executing them. */
      replay_max: v.optional(v.pipe(v.number(), v.integer(), v.minValue(0)), 2000),
    }),
    {},
  ),
  /** What this host offers to others of the network, and what it tells about itself. */
  mirror: v.optional(
    v.strictObject({
      /** Whether others learn of this host, so that they may follow it and fetch from it. */
      offer: v.optional(v.boolean(), true),
      /** Trees that a reader holds: names, `name*`, or `TREE/PATH`. Empty: all. */
      trees: v.optional(
        v.pipe(
          v.array(
            v.pipe(
              v.string(),
              v.maxLength(limits.grantBytesMax),
              v.check(isTreePattern, "expected a tree, NAME*, or TREE/PATH"),
            ),
          ),
          v.maxLength(limits.mirroredTreesMax),
        ),
        [],
      ),
      /** Number of hosts that may follow this one at a time. It directs others elsewhere. */
      places: v.optional(v.pipe(v.number(), v.integer(), v.minValue(0), v.maxValue(10_000)), 8),
      labels: v.optional(
        v.strictObject(
          Object.fromEntries(
            labelNames.map((name) => [
              name,
              v.optional(v.pipe(v.string(), v.maxLength(limits.labelMax))),
            ]),
          ),
        ),
        {},
      ),
    }),
    {},
  ),
  /** Copies of the trees: what writers expect when they audit mirrors, and what readers do where copies are missing. */
  durability: v.optional(
    v.strictObject({
      /** Number of mirrors that should hold each tree. A reader with `room` adopts trees that fewer mirrors hold. */
      copies: v.optional(v.pipe(v.number(), v.integer(), v.minValue(0), v.maxValue(1000)), 3),
      /** Bytes for adopted trees, e.g. "500GB". */
      room: v.optional(size, 0),
      /** Days in which all content is read once, to find what the disk lost. 0: never. */
      scrub_days: v.optional(v.pipe(v.number(), v.minValue(0), v.maxValue(3650)), 30),
      /** Seconds between two audits of a mirror by a writer. */
      audit_every_s: v.optional(
        v.pipe(v.number(), v.integer(), v.minValue(1), v.maxValue(86_400)),
        600,
      ),
    }),
    {},
  ),
  trust: v.optional(v.strictObject({ genesis: v.optional(v.string(), "config/genesis.json") }), {}),
  store: v.optional(v.strictObject({ dir: v.optional(v.string(), "data") }), {}),
  /** Storage for content besides the disk. */
  blobs: v.optional(
    v.strictObject({
      /** A bucket of any S3-compatible service. The credentials are in the environment or in `config/keys/s3.json`. */
      s3: v.optional(
        v.strictObject({
          endpoint: url,
          bucket: v.pipe(v.string(), v.regex(/^[\w.-]{1,255}$/, "expected a bucket's name")),
          region: v.optional(v.string(), "us-east-1"),
          /** Prefix of this host's object names, so that several hosts can share a bucket. Default: the host's key. */
          prefix: v.optional(
            v.pipe(
              v.string(),
              v.regex(
                /^(?!(.*\/)?\.\.\/)[\w./-]{0,200}$/,
                "expected up to 200 letters, digits and _ . / -, without ../",
              ),
            ),
          ),
        }),
      ),
      /** Bytes of the bucket's content that stay on the disk as well: the most recently used. */
      cache: v.optional(size, 10e9),
      /** Whether a large file that changed a little shares the rest with its earlier version on the disk. */
      recipes: v.optional(v.boolean(), true),
    }),
    {},
  ),
  /** The totally ordered broadcast: who may append. */
  log: v.optional(
    v.strictObject({
      append: v.optional(v.picklist(["loopback", "anybody", "nobody"]), "loopback"),
    }),
    {},
  ),
  /** Pacing of a writer's rounds. */
  consensus: v.optional(
    v.strictObject({
      leader_timeout_ms: v.optional(milliseconds, 250),
      min_round_ms: v.optional(milliseconds, 1),
      /** How this writer's large messages reach the others: from itself, or through two that pass them on. */
      broadcast: v.optional(v.picklist(spreadingWays), "direct"),
      /** New keys for every epoch, and the old ones erased: a later intruder can sign nothing for earlier epochs. */
      fresh_keys: v.optional(v.boolean(), true),
      /** Seconds after which writers vouch again for the newest checkpoint of a quiet network. */
      lease_every_s: v.optional(
        v.pipe(v.number(), v.integer(), v.minValue(1), v.maxValue(3600)),
        60,
      ),
    }),
    {},
  ),
  /** How this host judges the other writers, and whether it publishes its opinions. */
  opinion: v.optional(
    v.strictObject({
      detector: v.optional(v.picklist(["adaptive", "fixed", "rounds", "manual"]), "adaptive"),
      phi: v.optional(v.pipe(v.number(), v.minValue(1), v.maxValue(15)), 8),
      suspect_after_ms: v.optional(milliseconds, 1000),
      dead_after_ms: v.optional(
        v.pipe(v.number(), v.integer(), v.minValue(100), v.maxValue(86_400_000)),
        30_000,
      ),
      suspect_after_rounds: v.optional(rounds, 50),
      dead_after_rounds: v.optional(rounds, 500),
      probe_every_ms: v.optional(
        v.pipe(v.number(), v.integer(), v.minValue(100), v.maxValue(60_000)),
        1000,
      ),
      publish: v.optional(v.boolean(), true),
      /** Seconds without progress of the order before a split can be proposed. */
      split_after_s: v.optional(
        v.pipe(v.number(), v.integer(), v.minValue(1), v.maxValue(604_800)),
        60,
      ),
    }),
    {},
  ),
  /** Heights whose content is kept. The log, directories and change lists are always kept. */
  retain: v.optional(
    v.strictObject({
      heights: v.optional(
        v.pipe(
          v.union(
            [v.string(), v.number()],
            'expected "all", a number of heights, or a time: "90d"',
          ),
          v.transform(String),
          v.regex(
            /^(all|[1-9]\d{0,8}[smhd]?)$/,
            'expected "all", a number of heights, or a time: "90d"',
          ),
        ),
        "all",
      ),
      /** Commits from before the present epoch: broadcast messages, and the updates that led to the trees. */
      history: v.optional(v.picklist(["all", "epoch"]), "all"),
      /** Also keeps the last height of each of the newest `daily` days and `monthly` months (UTC). */
      daily: v.optional(v.pipe(v.number(), v.integer(), v.minValue(0), v.maxValue(36_500)), 0),
      monthly: v.optional(v.pipe(v.number(), v.integer(), v.minValue(0), v.maxValue(1200)), 0),
      every_s: v.optional(
        v.pipe(v.number(), v.integer(), v.minValue(1), v.maxValue(2_000_000)),
        3600,
      ),
    }),
    {},
  ),
  /** Writers: external archives that this host checks itself before it holds an update imported from them. */
  import: v.optional(
    v.pipe(
      v.array(
        v.strictObject({
          tree: v.pipe(v.string(), v.check(isTreeName, "expected a tree's name")),
          kind: v.picklist(["dir", "rsync", "http", "apt", "npm", "pypi", "git"]),
          url: v.pipe(v.string(), v.minLength(1), v.maxLength(limits.sourceUrlBytesMax)),
          /** Another address of the same archive, for this host's own access. */
          from: v.optional(v.string()),
          /** Places within this host's network to which the source may lead. */
          also: v.optional(v.array(v.string()), []),
        }),
      ),
      v.maxLength(256),
    ),
    [],
  ),
  logging: v.optional(
    v.strictObject({
      level: v.optional(v.picklist(["debug", "info", "warn", "error", "silent"]), "info"),
      format: v.optional(v.picklist(["auto", "json", "text"]), "auto"),
    }),
    {},
  ),
  /** For exercises only: makes this host lie, so that the others can be seen to notice. */
  unsafe: v.optional(
    v.strictObject({
      lie: v.optional(v.picklist(["no", ...lieKinds]), "no"),
    }),
    {},
  ),
});

/** A host's settings, with every default filled in. */
export type Config = v.InferOutput<typeof schema>;
/** How a host lies in an exercise; "no" if it does not. */
export type LieKind = Config["unsafe"]["lie"];
/** The settings in a config file. Those with a default are optional. */
export type ConfigInput = v.InferInput<typeof schema>;

/** Locations of a host's files. */
export interface Home {
  readonly directory: string;
  readonly configFile: string;
  readonly genesisFile: string;
  readonly keysDirectory: string;
  readonly dataDirectory: string;
  /** The host's request to become a writer, if it made one. */
  readonly joinFile: string;
}

/** Returns the locations of the files in a home directory. */
export function homeOf(directory: string, config?: Config): Home {
  const root = resolve(directory);
  return {
    directory: root,
    configFile: join(root, "config", "config.toml"),
    genesisFile: resolve(root, config?.trust.genesis ?? "config/genesis.json"),
    keysDirectory: join(root, "config", "keys"),
    dataDirectory: resolve(root, config?.store.dir ?? "data"),
    joinFile: join(root, "config", "join.json"),
  };
}

/** Table of the file → the schemas of its settings. Bound: constant: the tables of a config file. */
const tables: Tables = new Map(
  Object.entries(schema.entries).flatMap(([name, one]) =>
    one.type === "optional" && one.wrapped.type === "strict_object"
      ? [[name, one.wrapped.entries]]
      : [],
  ),
);

/** Parses and checks a config. Throws CONFIG_MALFORMED, which names the setting. */
export function parseConfig(
  text: string,
  source: string,
  environment: NodeJS.ProcessEnv = {},
): Config {
  let input: Record<string, unknown>;
  try {
    input = parse(text);
  } catch (error) {
    throw new ConfigError(
      "CONFIG_MALFORMED",
      `${source} is not TOML: ${error instanceof Error ? error.message : error}`,
    );
  }
  const parsed = v.safeParse(schema, withEnvironment(input, { environment, tables }));
  if (!parsed.success)
    throw new ConfigError("CONFIG_MALFORMED", `${source}: ${issueText(parsed.issues)}`);
  const { role, mirror } = parsed.output;
  if (role === "writer" && mirror.trees.length > 0)
    throw new ConfigError(
      "CONFIG_MALFORMED",
      `${source}: a writer holds all trees; leave out [mirror] trees, or make this host a reader`,
    );
  return parsed.output;
}

/** Loads the config of a home with {@link parseConfig} and the environment of this process. */
export async function loadConfig(directory: string): Promise<Config> {
  const { configFile } = homeOf(directory);
  let bytes: Uint8Array;
  try {
    bytes = await readFile(configFile);
  } catch (error) {
    refuseUnreadable(configFile, error);
    throw new ConfigError(
      "CONFIG_MISSING",
      `no config at ${configFile}; create one with: smalti init --home ${directory}, or name another home with --home`,
    );
  }
  return parseConfig(savedText(bytes, configFile), configFile, process.env);
}

/** Throws CONFIG_UNREADABLE unless the file is missing. Replacing an existing but unreadable file would do harm. */
export function refuseUnreadable(path: string, error: unknown): void {
  const { code } = error as NodeJS.ErrnoException;
  if (code !== "ENOENT" && code !== "ENOTDIR")
    throw new ConfigError(
      "CONFIG_UNREADABLE",
      `${path} cannot be read (${String(code)}); fix its permissions, or run as its owner`,
    );
}

/** Checks an endpoint given by a flag. Throws USAGE. */
export function checkedEndpoint(text: string, flag: string): string {
  const checked = v.safeParse(endpoint, text);
  if (!checked.success)
    throw new ConfigError("USAGE", `${flag} ${text}: ${issueText(checked.issues)}`);
  return checked.output;
}

/** Whether a host is the wildcard address: one can listen there, but not connect to it. */
export function isAnyAddress(host: string): boolean {
  return /^\[?(0\.0\.0\.0|[0:]+)\]?$/.test(host);
}

/** Returns the TOML text of a config. */
export function formatConfig(config: ConfigInput): string {
  return stringify(config);
}

/** Splits a checked `host:port` or `[v6]:port`. */
export function splitEndpoint(endpoint: string): { readonly host: string; readonly port: number } {
  const colon = endpoint.lastIndexOf(":");
  return {
    host: endpoint.slice(0, colon).replace(/^\[|\]$/g, ""),
    port: Number(endpoint.slice(colon + 1)),
  };
}
