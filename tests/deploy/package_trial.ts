/**
 * The installed command, by npm and by Deno, and its completions in real shells.
 *
 * @module
 */
import { doesNotMatch, equal, match, ok } from "node:assert/strict";
import { pack } from "../../deploy/pack.ts";
import { freePorts } from "../support/free_ports.ts";
import { sh } from "../support/programs.ts";
import { RunningProcess } from "../support/running_process.ts";
import { eventually, root, timed, trial } from "./trials.ts";

trial(
  "the packed file gives an ankylo that needs no repository",
  ["npm", "tmux", "zsh", "fish"],
  async ({ folder }) => {
    const file = await pack(folder);
    await sh(`npm install --global --ignore-scripts --prefix ${folder} ${file}`, { cwd: folder });
    doesNotMatch(await sh(`tar -xOf ${file}`), new RegExp(`${root}|/deno/npm/`));
    await sh("npm init -y && npm install ../*.tgz && npx --no ankylo help", {
      cwd: Deno.makeTempDirSync({ dir: folder }),
    });
    await tryNode(folder, (env) => tryShells(folder, env));
    const args = ["--nodes", "1", "--base-port", String(freePorts(2)[0]), "--data-dir", folder];
    await using cluster = new RunningProcess(["cluster", ...args], {
      program: `${folder}/bin/ankylo`,
    });
    ok(await cluster.ready, cluster.lines.join("\n"));
  },
);

trial("a checkout installs an ankylo", ["deno"], async ({ folder }) => {
  await sh("deno task install", { cwd: root, env: { DENO_INSTALL_ROOT: folder } });
  await tryNode(folder);
});

/** Tries verbs, the dashboard, the thread and a signal with `bin/ankylo` of a folder. */
async function tryNode(folder: string, more?: (env: Record<string, string>) => Promise<void>) {
  await using node = new RunningProcess(
    ["serve", "--listen", "127.0.0.1:0", "--data-dir", `${folder}/data`, "--retention", "0s"],
    { program: `${folder}/bin/ankylo` },
  );
  const url = (await node.ready)?.slice("ready ".length);
  ok(url, node.lines.join("\n"));
  const env = { PATH: `${folder}/bin:${Deno.env.get("PATH")}`, ANKYLO_URL: url };
  const run = (line: string) => sh(line, { cwd: folder, env });
  await run("for name in Grace Ada; do ankylo put 'user/a b' $name; ankylo vacuum; done");
  await timed("ankylo get", async () => match(await run("ankylo get 'user/a b'"), /^Ada/));
  match(await (await fetch(`${url}/dashboard/uplot.js`)).text(), /uPlot/);
  await more?.(env);
  node.signal("SIGTERM");
  equal(await node.ended, 0);
  doesNotMatch(node.lines.join("\n"), /"level":"error"|_failed/);
}

/** Presses Tab in each shell. */
async function tryShells(folder: string, env: Record<string, string>): Promise<void> {
  const shells = {
    "bash --norc": "source <(ankylo completions bash)",
    "zsh -f": "autoload compinit; compinit -D -u; source <(ankylo completions zsh)",
    "fish -N": "set fish_autosuggestion_enabled 0; ankylo completions fish | source",
  };
  const lines = {
    "'ankylo serve --role w' Tab": "--role witness",
    "'ankylo get us' Tab Tab": "get user/a\\ b",
    "'ankylo import data/NO' Tab": "import data/NODE",
  };
  for (const [shell, setup] of Object.entries(shells)) {
    const tmux = (line: string) =>
      sh(`tmux -S ${folder}/${shell[0]} ${line}`, { cwd: folder, env });
    const shows = (text: string) =>
      eventually(async () => {
        const screen = await tmux("capture-pane -p");
        ok(screen.includes(text), `${shell} shows no ${text}:\n${screen}`);
      }, 30_000);
    await tmux(`new-session -d -x 200 ${shell}`);
    try {
      await tmux(`send-keys '${setup}; echo is"" set' Enter`);
      await shows("is set");
      for (const [keys, line] of Object.entries(lines)) {
        await tmux(`send-keys C-u ${keys}`);
        await shows(line);
      }
    } finally {
      await tmux("kill-server");
    }
  }
}
