import type { Command } from "commander";

/** A top-level command. */
export interface CommandEntry {
  /** Its name and arguments, such as `get <target> [to]`. */
  readonly usage: string;
  readonly description: string;
  /** Imports the command's module. Returns the function that adds the command to a program. */
  readonly load: () => Promise<(program: Command) => void>;
}

/** The commands under one heading of `smalti --help`. */
export interface CommandGroup {
  readonly heading: string;
  readonly commands: readonly CommandEntry[];
}

/**
 * All commands, in the order of `smalti --help`. To start quickly, a command loads only its own module, and the help loads
 * none. The usage and the description therefore repeat the command's definition; a test compares them.
 */
export const commandTable: readonly CommandGroup[] = [
  {
    heading: "Everyday commands",
    commands: [
      {
        usage: "serve <dir> [tree]",
        description:
          "publish a directory and serve it; the first run creates a network of one writer",
        load: async () => (await import("./serve/serve-command.ts")).serveCommand,
      },
      {
        usage: "publish <dir> <tree>",
        description:
          "publish a directory or a file as TREE or TREE/PATH; only changes are uploaded",
        load: async () => (await import("./trees/publish-commands.ts")).publishCommand,
      },
      {
        usage: "add <tree> [files...]",
        description:
          "add .deb, .rpm, npm and Python packages to the repository at TREE or TREE/DIR",
        load: async () => (await import("./repositories/add-command.ts")).addCommand,
      },
      {
        usage: "repo",
        description: "list, promote, remove and prune packages, or adopt an existing archive",
        load: async () => (await import("./repositories/repo-commands.ts")).repoCommands,
      },
      {
        usage: "get <target> [to]",
        description: "download TREE, TREE/PATH or a link, and verify every byte",
        load: async () => (await import("./trees/get-command.ts")).getCommand,
      },
      {
        usage: "ls [target]",
        description: "list TREE, TREE/PATH or a link; without a target, list all trees",
        load: async () => (await import("./trees/file-commands.ts")).lsCommand,
      },
      {
        usage: "import <kind> <url> <tree>",
        description:
          "mirror an external archive into a tree; kinds: dir, rsync, http, apt, npm, pypi, git",
        load: async () => (await import("./trees/import-command.ts")).importCommand,
      },
      {
        usage: "start",
        description: "run a host (writer or reader) in the foreground, until SIGTERM or SIGINT",
        load: async () => (await import("./hosts/host-commands.ts")).startCommand,
      },
      {
        usage: "status",
        description: "show the height, state and peer connections of each host",
        load: async () => (await import("./hosts/status-command.ts")).statusCommand,
      },
    ],
  },
  {
    heading: "Trees",
    commands: [
      {
        usage: "cat <target>",
        description: "verify the file at TREE/PATH or at a link, and print it",
        load: async () => (await import("./trees/file-commands.ts")).catCommand,
      },
      {
        usage: "rm <targets...>",
        description: "remove files or directories, each a TREE/PATH; earlier heights keep them",
        load: async () => (await import("./trees/edit-commands.ts")).rmCommand,
      },
      {
        usage: "cp <source> <target>",
        description: "copy TREE[@HEIGHT]/PATH to TREE/PATH, without transferring content",
        load: async () => (await import("./trees/edit-commands.ts")).cpCommand,
      },
      {
        usage: "rollback <target> <height>",
        description:
          "restore TREE or TREE/PATH from an earlier height or a snapshot, as a new height",
        load: async () => (await import("./trees/edit-commands.ts")).rollbackCommand,
      },
      {
        usage: "log [tree]",
        description:
          "list published updates; log append and log tail write and read the message log",
        load: async () => (await import("./trees/tree-commands.ts")).logCommand,
      },
      {
        usage: "diff <tree> <a> [b]",
        description: "list the changes in a tree from height a to height b (default: the newest)",
        load: async () => (await import("./trees/tree-commands.ts")).diffCommand,
      },
      {
        usage: "verify [dir] [target]",
        description:
          "compare a local directory or file with TREE, TREE/PATH or a link, or check a receipt offline",
        load: async () => (await import("./trees/verify-commands.ts")).verifyCommand,
      },
      {
        usage: "find <file>",
        description:
          "look up a local file or a SHA-256 digest: where it is published, and whether it is current",
        load: async () => (await import("./trees/find-command.ts")).findCommand,
      },
      {
        usage: "snapshot",
        description: "give a height a permanent name, like a git tag",
        load: async () => (await import("./trees/snapshot-commands.ts")).snapshotCommands,
      },
      {
        usage: "expedite <tree>",
        description: "let a tree's updates so far skip the waiting period",
        load: async () => (await import("./trees/expedite-command.ts")).expediteCommand,
      },
      {
        usage: "takedown <target>",
        description:
          "withdraw the file or package at TREE/PATH, or the file with a SHA-256 digest, from every height",
        load: async () => (await import("./takedowns/takedown-commands.ts")).takedownCommands,
      },
      {
        usage: "embargo",
        description: "list, lift or withdraw embargoed releases (created with publish --embargo)",
        load: async () => (await import("./trees/embargo-commands.ts")).embargoCommands,
      },
      {
        usage: "light [link]",
        description:
          "run a local HTTP proxy that verifies everything it fetches from untrusted mirrors",
        load: async () => (await import("./trees/light-command.ts")).lightCommand,
      },
      {
        usage: "export <dir> [link]",
        description: "write trees and their proofs into a directory that any web server can serve",
        load: async () => (await import("./export/export-command.ts")).exportCommand,
      },
    ],
  },
  {
    heading: "Hosts",
    commands: [
      {
        usage: "demo [dir]",
        description:
          "run a demo network on this machine: publish, kill a writer, and detect a corrupt mirror",
        load: async () => (await import("./hosts/demo.ts")).demoCommand,
      },
      {
        usage: "testnet",
        description: "create a test network on this machine: home directories, keys and genesis",
        load: async () => (await import("./hosts/host-commands.ts")).testnetCommand,
      },
      {
        usage: "init",
        description: "create a host's home directory, with its keys and configuration",
        load: async () => (await import("./hosts/init-commands.ts")).initCommand,
      },
      {
        usage: "genesis",
        description:
          "create or show the genesis file, which defines a new network and its first writers",
        load: async () => (await import("./hosts/genesis-commands.ts")).genesisCommand,
      },
      {
        usage: "config",
        description: "validate or show a host's configuration",
        load: async () => (await import("./hosts/host-commands.ts")).configCommands,
      },
      {
        usage: "keys",
        description:
          "create, list, split and restore local key files (for threshold keys, see smalti key --help)",
        load: async () => (await import("./hosts/keys-commands.ts")).keysCommands,
      },
      {
        usage: "show-node-id",
        description: "print this host's public node key",
        load: async () => (await import("./hosts/host-commands.ts")).showNodeIdCommand,
      },
      {
        usage: "fsck",
        description: "check a host's data: the transparency log, directories, and all file content",
        load: async () => (await import("./hosts/fsck-command.ts")).fsckCommand,
      },
      {
        usage: "downgrade",
        description: "convert a stopped host's data, so that release 0.2.0 can open it",
        load: async () => (await import("./hosts/downgrade-command.ts")).downgradeCommand,
      },
      {
        usage: "blobs",
        description: "seed the host's content store, or show or move it: local disk or S3 bucket",
        load: async () => (await import("./hosts/blobs-command.ts")).blobsCommand,
      },
      {
        usage: "gc",
        description: "delete the running host's content that no retained height refers to",
        load: async () => (await import("./hosts/gc-command.ts")).gcCommand,
      },
    ],
  },
  {
    heading: "Members",
    commands: [
      {
        usage: "publisher",
        description: "manage publishers: which keys may write which trees",
        load: async () => (await import("./members/publisher-commands.ts")).publisherCommands,
      },
      {
        usage: "member",
        description: "list, add, remove and replace the writers",
        load: async () => (await import("./members/member-commands.ts")).memberCommands,
      },
      {
        usage: "epoch",
        description: "show and manage epochs, the periods in which the set of writers is fixed",
        load: async () => (await import("./members/member-commands.ts")).epochCommands,
      },
    ],
  },
  {
    heading: "Threshold keys",
    commands: [
      {
        usage: "key",
        description:
          "manage threshold signing keys for apt, nix, ssh and minisign (for key files, see smalti keys --help)",
        load: async () => (await import("./threshold-keys/key-commands.ts")).keyCommands,
      },
    ],
  },
  {
    heading: "Diagnostics",
    commands: [
      {
        usage: "check [link]",
        description: "probe the network's health: what is wrong, and what to do",
        load: async () => (await import("./diagnostics/check-command.ts")).checkCommand,
      },
      {
        usage: "why <what>",
        description: "explain a delay; pass the id of an update or a change, a tree, or ref:NAME",
        load: async () => (await import("./diagnostics/why-command.ts")).whyCommand,
      },
      {
        usage: "clock",
        description: "compare this machine's clock with the writers' clocks; no clock is changed",
        load: async () => (await import("./diagnostics/clock-command.ts")).clockCommand,
      },
    ],
  },
  {
    heading: "Proofs and audits",
    commands: [
      {
        usage: "console",
        description:
          "open the web console, which queries all hosts and verifies their responses in the browser",
        load: async () => (await import("./proofs/console-command.ts")).consoleCommand,
      },
      {
        usage: "proof",
        description: "create and check offline proofs of a path's content, or of its absence",
        load: async () => (await import("./proofs/proof-commands.ts")).proofCommands,
      },
      {
        usage: "audit <url>",
        description:
          "audit a mirror: compare its height with other servers, and verify random files",
        load: async () => (await import("./proofs/audit-command.ts")).auditCommand,
      },
      {
        usage: "durability [tree]",
        description: "count the audited copies of each tree, or of each entry in one tree",
        load: async () => (await import("./proofs/durability-command.ts")).durabilityCommand,
      },
      {
        usage: "opinion",
        description:
          "show or override the failure detectors' opinions of hosts: ok, suspected or dead",
        load: async () => (await import("./proofs/accountability-commands.ts")).opinionCommands,
      },
      {
        usage: "evidence",
        description: "list, verify and submit proofs that a host misbehaved",
        load: async () => (await import("./proofs/accountability-commands.ts")).evidenceCommands,
      },
    ],
  },
  {
    heading: "Tools",
    commands: [
      {
        usage: "completion <shell> [words...]",
        description: "print a shell completion script for bash, zsh or fish",
        load: async () =>
          (await import("./tools/completion-command.ts")).completionCommand(allCommands),
      },
      {
        usage: "conformance <command...>",
        description:
          "test a third-party client against dishonest servers; put -- before a command that has options",
        load: async () => (await import("./tools/conformance-command.ts")).conformanceCommand,
      },
    ],
  },
  {
    heading: "Advanced",
    commands: [
      {
        usage: "ref",
        description: "read and write registers: small named values stored by a quorum of writers",
        load: async () => (await import("./messages/ref-commands.ts")).refCommands,
      },
      {
        usage: "quorum",
        description: "analyse Byzantine quorum systems",
        load: async () => (await import("./members/quorum-commands.ts")).quorumCommands,
      },
      {
        usage: "mirrors",
        description: "poll the network's mirrors for the height that they serve",
        load: async () => (await import("./members/quorum-commands.ts")).mirrorsCommands,
      },
      {
        usage: "split",
        description:
          "split the writers into two networks when consensus has stopped permanently (experimental)",
        load: async () => (await import("./members/split-commands.ts")).splitCommands,
      },
      {
        usage: "simulate",
        description: "run a deterministic simulation of a network with faults and Byzantine hosts",
        load: async () => (await import("./tools/simulate-command.ts")).simulateCommand,
      },
    ],
  },
];

/** A row of the table, with the name from its usage. */
export interface NamedCommand extends CommandEntry {
  readonly name: string;
}

/** The rows of the table, without their headings. */
export const allCommands: readonly NamedCommand[] = commandTable
  .flatMap(({ commands }) => commands)
  .map((entry) => ({ ...entry, name: entry.usage.replace(/ .*/, "") }));

/** Returns the command that the arguments of `smalti` name, also after `help`. */
export function commandFor(args: readonly string[]): NamedCommand | undefined {
  const [first, second] = args.filter((arg) => arg !== "--");
  const wanted = first === "help" ? second : first;
  return allCommands.find(({ name }) => name === wanted);
}
