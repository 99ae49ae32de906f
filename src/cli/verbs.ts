import type { Command } from "commander";

/** Verbs that one module defines, and how to load it. */
export interface VerbModule {
  readonly verbs: readonly string[];
  readonly load: () => Promise<(program: Command) => void>;
}

/** In the order of the help. A verb loads only its own module, to start fast. */
export const verbModules: readonly VerbModule[] = [
  { verbs: ["demo"], load: async () => (await import("./demo.ts")).demoCommand },
  {
    verbs: ["testnet", "init", "genesis", "start", "status", "keys", "config", "show-node-id"],
    load: async () => (await import("./host-commands.ts")).hostCommands,
  },
  {
    verbs: ["publish", "publisher"],
    load: async () => (await import("./publish-commands.ts")).publishCommands,
  },
  {
    verbs: ["embargo"],
    load: async () => (await import("./embargo-commands.ts")).embargoCommands,
  },
  { verbs: ["key"], load: async () => (await import("./key-commands.ts")).keyCommands },
  { verbs: ["import"], load: async () => (await import("./import-command.ts")).importCommand },
  {
    verbs: ["ls", "cat", "get", "log", "diff", "verify"],
    load: async () => (await import("./tree-commands.ts")).treeCommands,
  },
  { verbs: ["find"], load: async () => (await import("./find-command.ts")).findCommand },
  { verbs: ["console"], load: async () => (await import("./console-command.ts")).consoleCommand },
  { verbs: ["clock"], load: async () => (await import("./clock-command.ts")).clockCommand },
  { verbs: ["why"], load: async () => (await import("./why-command.ts")).whyCommand },
  { verbs: ["check"], load: async () => (await import("./check-command.ts")).checkCommand },
  { verbs: ["light"], load: async () => (await import("./light-command.ts")).lightCommand },
  {
    verbs: ["durability"],
    load: async () => (await import("./durability-command.ts")).durabilityCommand,
  },
  { verbs: ["audit"], load: async () => (await import("./audit-command.ts")).auditCommand },
  {
    verbs: ["snapshot"],
    load: async () => (await import("./snapshot-commands.ts")).snapshotCommands,
  },
  { verbs: ["fsck"], load: async () => (await import("./fsck-command.ts")).fsckCommand },
  { verbs: ["blobs"], load: async () => (await import("./blobs-command.ts")).blobsCommand },
  { verbs: ["gc"], load: async () => (await import("./gc-command.ts")).gcCommand },
  { verbs: ["proof"], load: async () => (await import("./proof-commands.ts")).proofCommands },
  {
    verbs: ["opinion", "evidence"],
    load: async () => (await import("./accountability-commands.ts")).accountabilityCommands,
  },
  {
    verbs: ["member", "epoch"],
    load: async () => (await import("./member-commands.ts")).memberCommands,
  },
  {
    verbs: ["ref"],
    load: async () => (await import("./ref-commands.ts")).refCommands,
  },
  {
    verbs: ["quorum", "mirrors"],
    load: async () => (await import("./quorum-commands.ts")).quorumCommands,
  },
  { verbs: ["split"], load: async () => (await import("./split-commands.ts")).splitCommands },
  {
    verbs: ["conformance"],
    load: async () => (await import("./conformance-command.ts")).conformanceCommand,
  },
  {
    verbs: ["simulate"],
    load: async () => (await import("./simulate-command.ts")).simulateCommand,
  },
  {
    verbs: ["completion"],
    load: async () => (await import("./completion-command.ts")).completionCommand(verbModules),
  },
];

/** Returns the module of the verb in the arguments of `smalti`, also after `help`. */
export function moduleFor(args: readonly string[]): VerbModule | undefined {
  const [first, second] = args.filter((word) => word !== "--");
  const word = first === "help" ? second : first;
  return verbModules.find(({ verbs }) => word !== undefined && verbs.includes(word));
}
