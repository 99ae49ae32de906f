import type { Command } from "commander";

/** Verbs under one heading of `smalti --help`. */
export interface VerbGroup {
  readonly heading: string;
  /** Verb with its arguments → description. */
  readonly verbs: Readonly<Record<string, string>>;
}

/**
 * All verbs, as the help shows them. The help loads no module of a verb, to be quick: a test compares these texts with
 * the definitions of the verbs.
 */
export const overview: readonly VerbGroup[] = [
  {
    heading: "Hosts",
    verbs: {
      "demo [dir]": "run a network on this machine, kill a writer, and catch a lying reader",
      testnet: "create a whole network on this machine: homes, keys, genesis",
      init: "create the home of a host: keys, guard, config",
      genesis: "create a genesis, from which a network starts",
      start: "run the host of this home until SIGTERM",
      status: "show height, state and links of hosts side by side",
      config: "check or show the configuration of a home",
      keys: "key files: one key per role, readable by their owner only, never overwritten",
      "show-node-id": "print this host's public node key",
      fsck: "check the data of a stopped host: log, directories, and every byte of every file",
      blobs: "content of the running host: on the disk or in a bucket",
      gc: "delete content of the running host that no kept height refers to ([retain])",
    },
  },
  {
    heading: "Trees",
    verbs: {
      "publish <dir> <tree>": "publish a directory as a tree; only changes are uploaded",
      embargo: "releases that all mirrors have, and that appear at a time: publish --embargo",
      "import <kind> <url> <tree>":
        "mirror an external archive into a tree; kinds: dir, rsync, http, apt, npm, pypi, git",
      "ls [target]": "list a tree or a directory in it; without a target, all trees",
      "cat <target>": "print a file, after verifying all of it",
      "get <target> [to]": "download a tree, a directory or a file, and verify every byte",
      "diff <tree> <a> [b]":
        "list what changed in a tree between two heights; without b, up to the newest",
      "verify [dir] [target]":
        "compare a local directory or file with TREE or TREE/PATH, or check a receipt offline",
      "find <file>":
        "say which published file this is (or that with this SHA-256), whether it is the newest, and who signed that",
      snapshot: "names for heights, the same on every mirror",
      light: "run a local proxy that fetches trees from untrusted servers and serves them verified",
    },
  },
  {
    heading: "Messages and small values",
    verbs: {
      "log [tree]":
        "append and read ordered messages; without either, list what was published when",
      ref: "small named values, read and written through a quorum of the writers",
    },
  },
  {
    heading: "Members and their rights",
    verbs: {
      publisher: "rights of publishers: who may write which tree",
      key: "keys that the writers hold together, and nobody alone: for apt, nix, ssh, minisign and others",
      member: "list and change the writers",
      epoch: "show and change epochs and their committees",
      quorum: "quorum systems: which hosts to ask if some of them may lie",
      split: "divide the writers into two groups when they have stopped ordering for good",
    },
  },
  {
    heading: "Proofs and audits",
    verbs: {
      console: "open a page that asks all hosts and verifies their answers in your browser",
      proof: "proofs of what a path holds, or that it holds nothing; checked offline",
      "audit <url>":
        "check a mirror from outside: compare its height with other servers, and verify random files",
      "durability [tree]":
        "count the copies of every tree, or of all entries of one, as the writers' audits show",
      check:
        "check the whole network: a quorum serves the newest state, and nothing waits for ever",
      clock: "compare the clocks of the writers and of this machine; sets none",
      "why <what>":
        "say what something waits for: an update or a change (its id), TREE, or ref:NAME",
      mirrors: "mirrors of the network",
      opinion: "opinions of the hosts about one another, and their reasons",
      evidence: "proofs of misbehaviour, which anybody can check",
    },
  },
  {
    heading: "Tools",
    verbs: {
      "completion <shell> [words...]":
        "print the script with which a shell completes commands and options",
      "conformance <command...>":
        "test whether a client, in any language, takes what is right and nothing else; write -- before a command with options",
      simulate:
        "run one seed of the simulated world: unmodified hosts, virtual time, faults and cheaters",
    },
  },
];

const summary = "a mirror network that nobody has to trust";

const options: VerbGroup = {
  heading: "Options",
  verbs: { "-V, --version": "output the version number", "-h, --help": "display help for command" },
};
const help: VerbGroup = {
  heading: "Help",
  verbs: { "help [command]": "show the help of a command" },
};
const exitCodesLine =
  "Exit codes: 0 ok, 1 error, 2 usage, 3 verification failed, 4 stale, 5 no quorum, 6 misbehaviour proven, 7 incomplete, 8 storage, 9 conflict";

/** Descriptions that have fewer columns than this are not wrapped. */
const columnsLeast = 40;

/** Returns the text of `smalti --help` for a terminal of this width. It needs no parser of arguments. */
export function helpText(columns = 80): string {
  const groups = [options, ...overview, help];
  const usages = groups.flatMap(({ verbs }) => Object.keys(verbs));
  const indent = 4 + Math.max(...usages.map(({ length }) => length));
  const room = columns - indent;
  const line = new RegExp(room < columnsLeast ? ".+" : `\\S.{0,${room - 1}}(?= |$)`, "g");
  const rowOf = ([usage, description]: readonly [string, string]): string =>
    `  ${usage}`.padEnd(indent) + description.match(line)?.join(`\n${" ".repeat(indent)}`);
  const parts = groups.map(({ heading, verbs }) =>
    [`${heading}:`, ...Object.entries(verbs).map(rowOf)].join("\n"),
  );
  return `${["Usage: smalti [options] [command]", summary, ...parts, exitCodesLine].join("\n\n")}\n`;
}

/** Adds every verb to the program with its name only: enough for suggestions. */
export function addOverview(program: Command): void {
  for (const { verbs } of overview) for (const usage of Object.keys(verbs)) program.command(usage);
  program
    .helpCommand(true)
    .configureHelp({ formatHelp: (_, { helpWidth }) => helpText(helpWidth) });
}
