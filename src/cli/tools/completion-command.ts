import complete from "@bomb.sh/tab/commander";
import { Argument, type Command } from "commander";
import { printLine } from "../lib/output.ts";

/** A row of the command table. The table passes its rows in, since importing it here would be a cycle. */
interface TopLevelCommand {
  readonly name: string;
  readonly load: () => Promise<(program: Command) => void>;
}

/**
 * Shell scripts that call `smalti completion SHELL -- WORDS` for the candidates. If there are none, the shell completes
 * file names. Typed words are passed on as they are, and never evaluated: they may contain `$(…)` or `> file`. A line
 * that starts with a colon is a directive for the scripts of @bomb.sh/tab, and is ignored.
 */
const scripts = {
  bash: `_smalti() {
  local line
  COMPREPLY=()
  while IFS= read -r line; do
    [[ $line == :* ]] || COMPREPLY+=("\${line%%$'\\t'*}")
  done < <(smalti completion bash -- "\${COMP_WORDS[@]:1:COMP_CWORD}" 2>/dev/null)
}
complete -o bashdefault -o default -F _smalti smalti`,
  zsh: `#compdef smalti
_smalti() {
  local line
  local -a found
  while IFS= read -r line; do
    [[ $line == :* ]] || found+=("\${line/$'\\t'/:}")
  done < <(smalti completion zsh -- "\${(@Q)words[2,CURRENT]}" 2>/dev/null)
  if (( $#found )); then _describe smalti found; else _files; fi
}
if [[ $funcstack[1] == _smalti ]]; then _smalti "$@"; else compdef _smalti smalti; fi`,
  fish: `function __smalti_complete
    set -l words (commandline -opc) (commandline -ct)
    set -l found (smalti completion fish -- $words[2..] 2>/dev/null | string match -v ':*')
    if set -q found[1]
        printf '%s\\n' $found
    else
        __fish_complete_path $words[-1]
    end
end
complete -c smalti -f -a '(__smalti_complete)'`,
} as const;

const ownName = "completion";

/**
 * Defines the commands that `words` can refer to. A single unfinished word refers to all commands that start with it.
 */
async function define(
  program: Command,
  commands: readonly TopLevelCommand[],
  { words, isDescribed }: { readonly words: readonly string[]; readonly isDescribed: boolean },
): Promise<void> {
  const [word = "", ...more] = words;
  const matches = (name: string): boolean =>
    more.length > 0 ? name === word : name.startsWith(word);
  for (const { name, load } of commands) {
    if (name === ownName || !matches(name)) continue;
    // Loading all modules takes longer than everything else.
    if (more.length > 0 || isDescribed) (await load())(program);
    else program.command(name);
  }
}

/** `smalti completion`, which completes these commands. */
export function completionCommand(
  commands: readonly TopLevelCommand[],
): (program: Command) => void {
  return (program) => {
    program
      .command(ownName)
      .description("print a shell completion script for bash, zsh or fish")
      .addArgument(new Argument("<shell>", "the shell").choices(Object.keys(scripts)))
      .argument(
        "[words...]",
        "used by the script: print the completions of the last of these words",
      )
      .action(async (shell: keyof typeof scripts, words: readonly string[]) => {
        if (words.length === 0) return printLine(scripts[shell]);
        await define(program, commands, { words, isDescribed: shell !== "bash" });
        const completion = complete(program);
        // The library adds a command of its own, which this one replaces.
        completion.commands.delete("complete");
        completion.parse([...words]);
      });
  };
}
