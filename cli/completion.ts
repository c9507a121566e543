import type { Command } from "commander";
import { shown } from "../src/lib/errors.ts";
import { FLAG_NAMES } from "./node_flags.ts";
import { EXIT, Failure } from "./terminal.ts";

export const SHELLS: readonly string[] = ["bash", "zsh", "fish"];

/** Returns a script that completes the commands and their flags. */
export function completionFor(shell: string, program: Command): string {
  if (!SHELLS.includes(shell)) {
    throw new Failure(EXIT.usage, `The shell must be one of ${SHELLS.join(", ")}, not ${shown(shell)}.`);
  }
  const commands = program.commands.map((command) => ({
    name: command.name(),
    flags: command.name() === "serve" ? FLAG_NAMES : command.options.flatMap(({ long }) => long ?? []),
  }));
  const names = commands.map(({ name }) => name).join(" ");
  if (shell === "fish") {
    const lines = commands.flatMap(({ name, flags }) =>
      flags.map((flag) =>
        `complete -c flotilla -n '__fish_seen_subcommand_from ${name}' -l ${flag.slice(2)}\n`
      )
    );
    return `complete -c flotilla -f -n __fish_use_subcommand -a '${names}'\n${lines.join("")}`;
  }
  return `${shell === "zsh" ? "autoload -U +X bashcompinit && bashcompinit\n" : ""}_flotilla() {
  local words='${names}'
  if [ "$COMP_CWORD" -gt 1 ]; then
    case "\${COMP_WORDS[1]}" in
${
    commands.map(({ name, flags }) =>
      `      ${name}) words='${(name === "completion" ? SHELLS : flags).join(" ")}' ;;`
    ).join("\n")
  }
    esac
  fi
  COMPREPLY=($(compgen -W "$words" -- "\${COMP_WORDS[COMP_CWORD]}"))
}
complete -o default -F _flotilla flotilla
`;
}
