import { deepEqual, equal, match, ok } from "node:assert/strict";
import type { Command } from "commander";
import { commandGroups } from "../../../server/cli/commands.ts";
import { flagOf } from "../../../server/config/field.ts";
import { configGroups } from "../../../server/config/fields.ts";
import { cli, withNode } from "./harness.ts";
import { program } from "./loaded_program.ts";

function pathsOf(command: Command, path: readonly string[] = []): (readonly string[])[] {
  return [path, ...command.commands.flatMap((sub) => pathsOf(sub, [...path, sub.name()]))];
}

async function helpOf(args: readonly string[]): Promise<string> {
  const { exitCode, stdout, stderr } = await cli(args);
  deepEqual([exitCode, stderr], [0, ""], args.join(" "));
  deepEqual(stdout.split("\n").filter((line) => line.length > 100), []);
  return stdout;
}

/** Returns the commands or flags under each heading. */
function sectionsOf(help: string): [string, string[]][] {
  return [...help.matchAll(/^(\S.*):\n((?: .*\n|\n)+)/gm)]
    .filter(([, heading]) => heading !== "Options" && heading !== "Examples")
    .map(([, heading, body]) => [heading, [...body.match(/(?<=^ {2})[\w-]+/gm) ?? []]]);
}

Deno.test("every command and subcommand has help within 100 columns", async () => {
  const paths = [...pathsOf(program)];
  ok(paths.length > 20, `${paths.length} commands`);
  for (const path of paths) {
    const help = await helpOf([...path, "--help"]);
    ok(help.startsWith(["Usage: ankylo", ...path, ""].join(" ")), help);
    equal(await helpOf(["help", ...path]), help);
  }
});

Deno.test("help lists every command under a heading, keys first", async () => {
  const sections = sectionsOf(await helpOf([]));
  deepEqual(
    sections,
    Object.entries(commandGroups).map(([heading, commands]) =>
      [heading, Object.keys(commands)] as const
    ),
  );
  equal(sections[0][0], "Keys");
});

Deno.test("serve --help and help config list every setting under a heading", async () => {
  const groups = Object.entries(configGroups).map(([name, fields]) => [name, fields.map(flagOf)]);
  deepEqual(sectionsOf(await helpOf(["serve", "--help"])), groups);
  const help = await helpOf(["help", "config"]);
  deepEqual(sectionsOf(help), groups);
  match(help, /--shards, ANKYLO_SHARDS, shards\n(.+\n)+ +default: 1; values: 1 to 1024\n/);
});

Deno.test("a bare command group prints its help, unless it has a default subcommand", async () => {
  const withoutDefault = ["audit", "gen", "link", "partition", "queue", "tenant"];
  await withNode(async (_run, { url }, folder) => {
    const environment = { ANKYLO_URL: url, ANKYLO_DATA_DIR: `${folder}/data` };
    const groups = program.commands.filter(({ commands }) => commands.length > 0);
    ok(groups.length > withoutDefault.length, `${groups.length} groups`);
    for (const group of groups) {
      const name = group.name();
      const { exitCode, stdout, stderr } = await cli([name], { environment });
      if (withoutDefault.includes(name)) {
        equal(stdout, await helpOf([name, "--help"]));
        deepEqual([exitCode, stderr], [2, "ankylo: invalid_usage: missing subcommand\n"]);
        continue;
      }
      const subcommand = {
        archive: "status",
        fencing: "status",
        reserve: "show",
        standby: "status",
        upgrade: "status",
      }[name] ??
        "list";
      const named = await cli([name, subcommand], { environment });
      // Later output has times and free space, which change between two runs.
      deepEqual([exitCode, stdout.slice(0, 10)], [named.exitCode, named.stdout.slice(0, 10)], name);
    }
  });
});
