import type { Command } from "commander";

/** Verbs that one module defines, and how to load it. */
export interface VerbModule {
  readonly verbs: readonly string[];
  readonly load: () => Promise<(program: Command) => void>;
}

/** In the order of the help. A verb loads only its own module, to start fast. */
export const verbModules: readonly VerbModule[] = [
  { verbs: ["demo"], load: async () => (await import("./hosts/demo.ts")).demoCommand },
  {
    verbs: ["testnet", "init", "genesis", "start", "status", "keys", "config", "show-node-id"],
    load: async () => (await import("./hosts/host-commands.ts")).hostCommands,
  },
  {
    verbs: ["publish", "publisher"],
    load: async () => (await import("./trees/publish-commands.ts")).publishCommands,
  },
  {
    verbs: ["embargo"],
    load: async () => (await import("./trees/embargo-commands.ts")).embargoCommands,
  },
  {
    verbs: ["key"],
    load: async () => (await import("./threshold-keys/key-commands.ts")).keyCommands,
  },
  {
    verbs: ["import"],
    load: async () => (await import("./trees/import-command.ts")).importCommand,
  },
  {
    verbs: ["ls", "cat", "get", "log", "diff", "verify"],
    load: async () => (await import("./trees/tree-commands.ts")).treeCommands,
  },
  { verbs: ["find"], load: async () => (await import("./trees/find-command.ts")).findCommand },
  {
    verbs: ["console"],
    load: async () => (await import("./proofs/console-command.ts")).consoleCommand,
  },
  {
    verbs: ["clock"],
    load: async () => (await import("./diagnostics/clock-command.ts")).clockCommand,
  },
  { verbs: ["why"], load: async () => (await import("./diagnostics/why-command.ts")).whyCommand },
  {
    verbs: ["check"],
    load: async () => (await import("./diagnostics/check-command.ts")).checkCommand,
  },
  { verbs: ["light"], load: async () => (await import("./trees/light-command.ts")).lightCommand },
  {
    verbs: ["durability"],
    load: async () => (await import("./proofs/durability-command.ts")).durabilityCommand,
  },
  { verbs: ["audit"], load: async () => (await import("./proofs/audit-command.ts")).auditCommand },
  {
    verbs: ["snapshot"],
    load: async () => (await import("./trees/snapshot-commands.ts")).snapshotCommands,
  },
  { verbs: ["fsck"], load: async () => (await import("./hosts/fsck-command.ts")).fsckCommand },
  { verbs: ["blobs"], load: async () => (await import("./hosts/blobs-command.ts")).blobsCommand },
  { verbs: ["gc"], load: async () => (await import("./hosts/gc-command.ts")).gcCommand },
  {
    verbs: ["proof"],
    load: async () => (await import("./proofs/proof-commands.ts")).proofCommands,
  },
  {
    verbs: ["opinion", "evidence"],
    load: async () => (await import("./proofs/accountability-commands.ts")).accountabilityCommands,
  },
  {
    verbs: ["member", "epoch"],
    load: async () => (await import("./members/member-commands.ts")).memberCommands,
  },
  {
    verbs: ["ref"],
    load: async () => (await import("./messages/ref-commands.ts")).refCommands,
  },
  {
    verbs: ["quorum", "mirrors"],
    load: async () => (await import("./members/quorum-commands.ts")).quorumCommands,
  },
  {
    verbs: ["split"],
    load: async () => (await import("./members/split-commands.ts")).splitCommands,
  },
  {
    verbs: ["conformance"],
    load: async () => (await import("./tools/conformance-command.ts")).conformanceCommand,
  },
  {
    verbs: ["simulate"],
    load: async () => (await import("./tools/simulate-command.ts")).simulateCommand,
  },
  {
    verbs: ["completion"],
    load: async () =>
      (await import("./tools/completion-command.ts")).completionCommand(verbModules),
  },
];

/** Returns the module of the verb in the arguments of `smalti`, also after `help`. */
export function moduleFor(args: readonly string[]): VerbModule | undefined {
  const [first, second] = args.filter((word) => word !== "--");
  const word = first === "help" ? second : first;
  return verbModules.find(({ verbs }) => word !== undefined && verbs.includes(word));
}
