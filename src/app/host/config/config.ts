import { readFile } from "node:fs/promises";
import { join, resolve } from "node:path";
import { parse, stringify } from "smol-toml";
import * as v from "valibot";
import { decodeTextFile, limits, messageOf, shellQuote } from "../../../core/base/index.ts";
import { relayModes } from "../../../core/broadcast/index.ts";
import { labelNames } from "../../../core/committee/index.ts";
import { isTreeName, isTreePattern } from "../../../core/mirror/index.ts";
import { ConfigError, issueText } from "../../shared/genesis/index.ts";
import { throwUnlessMissing } from "../../shared/trust-files/index.ts";
import { type ConfigTables, withEnvironment } from "./environment.ts";
import {
  addresses,
  endpoint,
  milliseconds,
  pathPattern,
  publicUrl,
  rate,
  rounds,
  size,
  url,
} from "./values.ts";

/** Byzantine behaviours that a host can simulate in a fault-injection exercise. */
export const lieKinds = [
  "corrupt",
  "stale",
  "equivocate",
  "withhold",
  "forget",
  "reopen",
  "drip",
] as const;

/** Schema of a host's `config.toml`. */
export const schema = v.strictObject({
  version: v.literal(1, "this program supports version 1"),
  moniker: v.optional(
    v.pipe(v.string(), v.regex(/^[\w.-]{1,63}$/, "1…63 letters, digits, dots or dashes")),
    "smalti",
  ),
  role: v.picklist(["writer", "reader"]),
  /** Links between writers. */
  net: v.optional(v.strictObject({ listen: v.optional(endpoint, "127.0.0.1:26656") }), {}),
  /** Addresses of writers that have moved. On this host, they take precedence over those in the committee. */
  peer: v.optional(
    v.pipe(
      v.array(
        v.strictObject({
          /** The writer's name in the committee. */
          name: v.string(),
          /** `host:port` of its links. */
          address: v.exactOptional(endpoint),
          /** Base URL of its HTTP service. */
          http: v.exactOptional(
            v.pipe(
              publicUrl,
              v.transform((text) => text.replace(/\/+$/, "")),
            ),
          ),
        }),
      ),
      v.maxLength(limits.committeeWritersMax),
    ),
    [],
  ),
  /** The public listener for content and the API. */
  http: v.optional(
    v.strictObject({
      listen: v.optional(endpoint, "127.0.0.1:8080"),
      /** Base URL by which clients reach this host, if it is behind a proxy. */
      external: v.optional(url),
      /** URLs of other mirrors, for the list that this host publishes. */
      mirrors: v.optional(v.pipe(v.array(url), v.maxLength(1000)), []),
      /** URLs of web servers with a copy that `smalti export` wrote. */
      static_mirrors: v.optional(v.pipe(v.array(publicUrl), v.maxLength(100)), []),
      /**
       * Registers whose value is a height in decimal digits. `/@NAME/…` serves the height that the register currently
       * holds.
       */
      names: v.optional(
        v.pipe(v.array(v.pipe(v.string(), v.regex(/^[A-Za-z][\w.-]{0,62}$/))), v.maxLength(64)),
        [],
      ),
      /** The operator's own proxies. For their requests, `X-Forwarded-For` names the client. */
      proxies: v.optional(v.array(addresses), []),
      /** File for a line about each response, relative to the home; "-" is standard output. If empty, there is none. */
      access_log: v.optional(v.string('expected a file name, e.g. "access.log"'), ""),
      /** Patterns of `TREE/PATH` for files that never change, so that caches may keep them. */
      immutable: v.optional(v.pipe(v.array(pathPattern), v.maxLength(256)), []),
      /** Whether a proxy that offers it may send large files from the disk. */
      sendfile: v.optional(v.boolean(), false),
    }),
    {},
  ),
  /** The listener for health checks and metrics. It must never be public. */
  admin: v.optional(
    v.strictObject({
      listen: v.optional(endpoint, "127.0.0.1:26660"),
      hosts: v.optional(v.array(v.string()), []),
    }),
    {},
  ),
  /** The Roughtime service (RFC 10049), which other programs can use too. */
  time: v.optional(
    v.strictObject({
      /** Address for requests over UDP. Without it, the host serves Roughtime only on the `[http]` listener. */
      listen: v.optional(endpoint),
    }),
    {},
  ),
  /** Hosts that a reader follows. If empty: the writers while they have free follower slots, then other readers. */
  sync: v.optional(
    v.strictObject({
      from: v.optional(v.array(url), []),
      /** A host that lags by more commits than this starts from a snapshot of the state instead of executing them. */
      replay_max: v.optional(v.pipe(v.number(), v.integer(), v.minValue(0)), 2000),
    }),
    {},
  ),
  /** What this host offers to other hosts of the network, and how it describes itself to them. */
  mirror: v.optional(
    v.strictObject({
      /** Whether to advertise this host, so that other hosts can follow it and fetch from it. */
      offer: v.optional(v.boolean(), true),
      /** Whether other mirrors may have private addresses. Implied if the writers' URLs all have private IP addresses. */
      private_network: v.optional(v.boolean(), false),
      /** Trees that a reader mirrors: names, `name*`, or `TREE/PATH`. If empty, it mirrors all trees. */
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
      /** Follower slots: the number of hosts that may follow this one at a time. Further hosts are redirected. */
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
  /**
   * Replication of trees: what writers expect when they audit mirrors, and what readers do if a tree has too few
   * copies.
   */
  durability: v.optional(
    v.strictObject({
      /**
       * Number of mirrors that should store each tree. A reader with a `room` quota adopts trees that have fewer
       * copies.
       */
      copies: v.optional(v.pipe(v.number(), v.integer(), v.minValue(0), v.maxValue(1000)), 3),
      /** Disk quota for adopted trees, e.g. "500GB". */
      room: v.optional(size, 0),
      /** Period in days over which all content is read once to detect disk corruption. 0 disables scrubbing. */
      scrub_days: v.optional(v.pipe(v.number(), v.minValue(0), v.maxValue(3650)), 30),
      /** Seconds between two audits of a mirror by a writer. */
      audit_every_s: v.optional(
        v.pipe(v.number(), v.integer(), v.minValue(1), v.maxValue(86_400)),
        600,
      ),
    }),
    {},
  ),
  /** Outside witnesses of the transparency log. `policy` is a file, relative to the home; if empty, there are none. */
  log_witnesses: v.optional(
    v.strictObject({
      policy: v.optional(v.string("expected a file name"), ""),
      /** Least seconds between two submissions to one witness. */
      min_interval_s: v.optional(v.pipe(v.number(), v.minValue(0), v.maxValue(86_400)), 0),
    }),
    {},
  ),
  takedowns: v.optional(
    v.strictObject({
      /** What this host does with ordered notices. With "review", it follows those that the operator has accepted. */
      notices: v.optional(v.picklist(["follow", "review", "ignore"]), "follow"),
      /** Seconds for which withheld content stays on the disk, so that lifting its notice restores it. */
      erase_after_s: v.optional(v.pipe(v.number(), v.integer(), v.minValue(0)), 86_400),
    }),
    {},
  ),
  /** Limits on the rate at which this host fetches content from other hosts, and serves content by digest. */
  replication: v.optional(
    v.strictObject({ bwlimit_in: v.optional(rate, 0), bwlimit_out: v.optional(rate, 0) }),
    {},
  ),
  trust: v.optional(v.strictObject({ genesis: v.optional(v.string(), "config/genesis.json") }), {}),
  store: v.optional(v.strictObject({ dir: v.optional(v.string(), "data") }), {}),
  /** Content storage other than the local disk. */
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
      /** Size of the local cache of the bucket's content. The most recently used files stay. */
      cache: v.optional(size, 10e9),
      /** Whether to store a slightly changed large file as a recipe (a delta against its earlier version). */
      recipes: v.optional(v.boolean(), true),
    }),
    {},
  ),
  /** The totally ordered broadcast. `append` says who may append messages. */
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
      /** How this writer's large messages reach the other writers: directly, or through two relays. */
      broadcast: v.optional(v.picklist(relayModes), "direct"),
      /**
       * Rotates the keys in every epoch and erases the old ones, so that a later intruder cannot sign for earlier
       * epochs.
       */
      fresh_keys: v.optional(v.boolean(), true),
      /** Seconds after which the writers of an idle network renew the lease on the newest checkpoint. */
      lease_every_s: v.optional(
        v.pipe(v.number(), v.integer(), v.minValue(1), v.maxValue(3600)),
        60,
      ),
    }),
    {},
  ),
  /** The failure detector with which this host judges the other writers, and whether it publishes its opinions. */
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
      /** Seconds without consensus progress before a split can be proposed. */
      split_after_s: v.optional(
        v.pipe(v.number(), v.integer(), v.minValue(1), v.maxValue(604_800)),
        60,
      ),
    }),
    {},
  ),
  /** Heights whose content and directories are kept. The transparency log is always kept. */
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
      /** Whether to keep the commits of earlier epochs: broadcast messages, and the updates that produced the trees. */
      history: v.optional(v.picklist(["all", "epoch"]), "all"),
      /** Also keeps all that `/@-TIME/` needs, for this period and shorter ones. */
      waiting_period: v.optional(
        v.pipe(v.string(), v.regex(/^[1-9]\d{0,6}[smhd]$/, 'expected a time, such as "7d"')),
      ),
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
  /**
   * For writers: upstream archives that this host verifies itself before it votes that an imported update is available.
   */
  import: v.optional(
    v.pipe(
      v.array(
        v.strictObject({
          tree: v.pipe(v.string(), v.check(isTreeName, "expected a tree's name")),
          kind: v.picklist(["dir", "rsync", "http", "apt", "npm", "pypi", "git"]),
          url: v.pipe(v.string(), v.minLength(1), v.maxLength(limits.sourceUrlBytesMax)),
          /** An alternative URL of the same archive, which this host uses for its own requests. */
          from: v.optional(v.string()),
          /**
           * Locations in this host's private network to which the source may refer, as exceptions to the SSRF guard.
           */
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
  /** For fault-injection exercises only. Makes this host Byzantine, to show that the others detect it. */
  unsafe: v.optional(
    v.strictObject({
      lie: v.optional(v.picklist(["no", ...lieKinds]), "no"),
    }),
    {},
  ),
});

/** A host's settings, with every default filled in. */
export type Config = v.InferOutput<typeof schema>;
/** The Byzantine behaviour that a host simulates, or "no" for none. */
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

/** Maps each table of the config file to the schemas of its settings. Bound: constant, one entry per table. */
const tables: ConfigTables = new Map(
  Object.entries(schema.entries).flatMap(([name, table]) =>
    table.type === "optional" && table.wrapped.type === "strict_object"
      ? [[name, table.wrapped.entries]]
      : [],
  ),
);

/** Parses and validates a config. Throws CONFIG_MALFORMED, which names the setting. */
export function parseConfig(
  text: string,
  source: string,
  environment: NodeJS.ProcessEnv = {},
): Config {
  let input: Record<string, unknown>;
  try {
    input = parse(text);
  } catch (error) {
    throw new ConfigError("CONFIG_MALFORMED", `${source} is not TOML: ${messageOf(error)}`);
  }
  const parsed = v.safeParse(schema, withEnvironment(input, { environment, tables }));
  if (!parsed.success)
    throw new ConfigError("CONFIG_MALFORMED", `${source}: ${issueText(parsed.issues)}`);
  const { role, mirror } = parsed.output;
  if (role === "writer" && mirror.trees.length > 0)
    throw new ConfigError(
      "CONFIG_MALFORMED",
      `${environment["SMALTI_MIRROR_TREES"] ? "the environment variable SMALTI_MIRROR_TREES" : source}: a writer must store all trees; remove [mirror] trees, or make this host a reader`,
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
    throwUnlessMissing(configFile, error);
    throw new ConfigError(
      "CONFIG_MISSING",
      `no config at ${configFile}; create one with: smalti init --home ${shellQuote(directory)}, or select another home with --home`,
    );
  }
  return parseConfig(decodeTextFile(bytes, configFile), configFile, process.env);
}

/** Validates a `host:port` that was passed in a command-line flag. Throws USAGE. */
export function parseEndpointFlag(text: string, flag: string): string {
  const parsed = v.safeParse(endpoint, text);
  if (!parsed.success)
    throw new ConfigError("USAGE", `${flag} ${text}: ${issueText(parsed.issues)}`);
  return parsed.output;
}

/** Whether `host` is the wildcard address, which a server can listen on but a client cannot connect to. */
export function isWildcardAddress(host: string): boolean {
  return /^\[?(0\.0\.0\.0|[0:]+)\]?$/.test(host);
}

/** Returns the TOML text of a config. */
export function formatConfig(config: ConfigInput): string {
  return stringify(config);
}

/** Splits a validated `host:port` or `[v6]:port`. */
export function splitEndpoint(endpoint: string): { readonly host: string; readonly port: number } {
  const colon = endpoint.lastIndexOf(":");
  return {
    host: endpoint.slice(0, colon).replace(/^\[|\]$/g, ""),
    port: Number(endpoint.slice(colon + 1)),
  };
}
