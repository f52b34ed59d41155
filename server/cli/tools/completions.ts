/**
 * `ankylo completions`: prints scripts with which a shell completes verbs, options and values.
 *
 * Verbs and options stand in the script. For values it asks `ankylo complete`.
 *
 * @module
 */
import { Argument, type Command } from "commander";
import type { CliIo } from "../cli_io.ts";
import { withExamples } from "../support/verb_options.ts";
import type { CommandLine } from "../support/command_line.ts";

interface Verb {
  readonly name: string;
  readonly description: string;
  readonly flags: readonly string[];
  /** Names of its own verbs, such as `set` of `retention`. */
  readonly parts: readonly string[];
}

export function defineCompletions(command: Command, io: CliIo, { loadAll }: CommandLine): void {
  command
    .addArgument(new Argument("<shell>", "target shell").choices(["bash", "zsh", "fish"]));
  withExamples(command, [
    "completions bash > /etc/bash_completion.d/ankylo",
    "completions zsh > ~/.zfunc/_ankylo",
    "completions fish > ~/.config/fish/completions/ankylo.fish",
  ]);
  command.action(async (shell: string) => await io.write(completionScript(await loadAll(), shell)));
}

/** Returns the script for a shell. */
function completionScript(program: Command, shell: string): string {
  const verbs = program.createHelp().visibleCommands(program).map((command) => ({
    name: command.name(),
    description: command.summary(),
    flags: [...new Set([command, ...command.commands].flatMap(flagsOf)), "--help"],
    parts: command.commands.map((part) => part.name()),
  }));
  if (shell === "bash") return bashScript(verbs);
  return shell === "zsh" ? zshScript(verbs) : fishScript(verbs);
}

function flagsOf(command: Command): string[] {
  return command.options.map((option) => option.long ?? option.short ?? "");
}

function bashScript(verbs: readonly Verb[]): string {
  const names = verbs.map(({ name }) => name).join(" ");
  const cases = verbs.map(({ name, flags, parts }) =>
    `    ${name}) words="${flags.join(" ")}" parts="${parts.join(" ")}" ;;`
  );
  return `# bash completion for ankylo
_ankylo() {
  local current="\${COMP_WORDS[COMP_CWORD]}" words="" parts=""
  if [ "$COMP_CWORD" -eq 1 ]; then
    COMPREPLY=($(compgen -W "${names}" -- "$current"))
    return
  fi
  case "\${COMP_WORDS[1]}" in
${cases.join("\n")}
  esac
  if [ "$COMP_CWORD" -eq 2 ] && [ -n "$parts" ] && [ "\${current#-}" = "$current" ]; then
    COMPREPLY=($(compgen -W "$parts" -- "$current"))
    return
  fi
  case "$current" in
    -*) COMPREPLY=($(compgen -W "$words" -- "$current")) ;;
    *) _ankylo_values ;;
  esac
}
_ankylo_values() {
  local line="\${COMP_LINE:0:COMP_POINT}" values value
  COMPREPLY=()
  if ! values=$(ankylo complete -- "$line" 2>/dev/null); then
    compopt -o default 2>/dev/null
    return
  fi
  # Bash replaces only the text after the last colon or equals sign.
  local word="\${line##* }"
  local kept="\${word%"\${word##*[:=]}"}"
  # Avoid compgen, which would execute a key such as $(reboot).
  while IFS= read -r value; do
    [ -z "$value" ] || { printf -v value %q "\${value#"$kept"}"; COMPREPLY+=("$value"); }
  done <<<"$values"
  [[ $values != */ ]] || compopt -o nospace 2>/dev/null
}
complete -F _ankylo ankylo
`;
}

function zshScript(verbs: readonly Verb[]): string {
  const names = verbs.map(({ name, description }) => `    ${quote(`${name}:${description}`)}`);
  const cases = verbs.map(({ name, flags }) => `    ${name}) compadd -- ${flags.join(" ")} ;;`);
  const parts = verbs.filter((verb) => verb.parts.length > 0)
    .map((verb) => `      ${verb.name}) compadd -- ${verb.parts.join(" ")}; return ;;`);
  return `#compdef ankylo
_ankylo() {
  local -a verbs=(
${names.join("\n")}
  )
  if (( CURRENT == 2 )); then
    _describe command verbs
    return
  fi
  if [[ $PREFIX != -* ]]; then
    (( CURRENT == 3 )) && case $words[2] in
${parts.join("\n")}
    esac
    local -a values
    values=(\${(f)"$(ankylo complete -- "\${words[1,CURRENT-1]} $PREFIX" 2>/dev/null)"}) || _files
    compadd -S '' -- \${(M)values:#*/}
    compadd -- \${values:#*/}
    return
  fi
  case $words[2] in
${cases.join("\n")}
  esac
}
compdef _ankylo ankylo
`;
}

function fishScript(verbs: readonly Verb[]): string {
  const lines = verbs.flatMap(({ name, description, flags, parts }) => [
    `complete -c ankylo -n __fish_use_subcommand -a ${name} -d ${quote(description)}`,
    ...parts.map((part) =>
      `complete -c ankylo -n '__fish_seen_subcommand_from ${name}' -a ${part}`
    ),
    ...flags.map((flag) =>
      `complete -c ankylo -n '__fish_seen_subcommand_from ${name}' -l ${flag.replace(/^-+/, "")}`
    ),
  ]);
  return `# fish completion for ankylo
function __ankylo_values
  ankylo complete -- (commandline -cp) 2>/dev/null; or __fish_complete_path (commandline -ct)
end
complete -c ankylo -f
complete -c ankylo -n 'not __fish_use_subcommand' -a '(__ankylo_values)'
${lines.join("\n")}
`;
}

function quote(text: string): string {
  return `'${text.replaceAll("'", " ")}'`;
}
