/**
 * Makes each kind of mistake in a correct call of every declared command. The command must refuse it before it sends a
 * request or writes a file, unless the case is listed here with its reason.
 *
 * @module
 */
import { deepEqual, equal, fail, match } from "node:assert/strict";
import { isDeepStrictEqual } from "node:util";
import type { Command, Option } from "commander";
import { buildProgram } from "../../server/cli/program.ts";
import { acceptsEmpty } from "../../server/cli/support/argument_checks.ts";
import { ignoring } from "../../storage/env/mod.ts";
import { cli, fakeIo, withNode, withStub } from "../server/cli/harness.ts";
import { type CommandCall, commandCalls } from "./command_calls.ts";
import { freePorts } from "../support/free_ports.ts";

/** The values that may be empty, by reason. */
const emptyValues: Readonly<Record<string, readonly string[]>> = {
  "it only reads, and an empty prefix or start means all keys": [
    "get <key>",
    "get --prefix",
    ...["list", "explain", "export", "analyze", "stats", "conflicts list", "partition list"]
      .flatMap((name) => [`${name} <prefix>`, `${name} --prefix`]),
    "quota list <prefix>",
    "quota list --prefix",
    "list --start",
    "explain --start",
    "watch --prefix",
    "queue stats --prefix",
    "archive find --prefix",
    "locks --prefix",
    "complete <line>",
  ],
  "it is data, or a word of another program": [
    "put <value>",
    "queue add <value>",
    "queue release --reason",
    "import --null",
    "lease run <command>",
    "lock <command>",
    "elect <command>",
    "watch <command>",
    "watch --exec",
  ],
  "it is prepended to names, and selects nothing": [
    "lock --prefix",
    "elect --prefix",
    "restore --into-prefix",
  ],
};

/** The prefixes that may be empty together with `--all`. Without it, they are tested like any other. */
const emptyWithAll: readonly string[] = [
  "index create",
  "index drop",
  "partition set",
  "partition drop",
  "partition remove",
  "quota set",
  "quota remove",
  "conflicts policy",
].map((name) => `${name} <prefix>`);

/** Every option's parser accepts two of these. */
const samples: readonly string[] = [
  ...["1", "2", "1s", "2s", "80000000", "90000000", "1796306700", "1796306701"],
  ...["a=string", "b=string", "utf-8", "utf-16le", "127.0.0.1:1", "127.0.0.1:2"],
  ...["127.0.0.1", "127.0.0.2", "2000", "2001", "true", "false", "retention", "autovacuum"],
];

const token = "the-token-of-this-test-0123456789";
const commands = new Map(leavesOf(buildProgram(fakeIo().io)));

Deno.test("every command has a call, and every exception names a value that may be empty", () => {
  deepEqual(commandCalls.map(nameOf).toSorted(), [...commands.keys()].toSorted());
  const declared = [...commands].flatMap(([name, { options, registeredArguments }]) => [
    ...options.filter((one) => !one.isBoolean() && acceptsEmpty(one)).map(({ long }) =>
      `${name} ${long}`
    ),
    ...registeredArguments.filter(acceptsEmpty).map((one) => `${name} <${one.name()}>`),
  ]);
  const listed = [...Object.values(emptyValues).flat(), ...emptyWithAll];
  deepEqual(declared.filter((place) => !listed.includes(place)), []);
  deepEqual(listed.filter((place) => !declared.includes(place)), []);
});

Deno.test("the call of every command succeeds, or fails only as listed", async () => {
  const archive = await Deno.makeTempDir({ prefix: "ankylo_mistakes_" });
  const unexpected: string[] = [];
  await withNode((_run, { url }, folder) =>
    withNode(async (_run, standby) => {
      const values: Record<string, string> = { DIR: folder, PORT: `${freePorts(1)[0]}` };
      for (const call of commandCalls) {
        const given = { stdin: call.stdin, environment: { ANKYLO_TOKEN: token } };
        const words = wordsOf(call, { ...values, URL: call.isForStandby ? standby.url : url });
        const { exitCode, stdout, stderr } = await cli(words, given);
        const code = exitCode === 0 ? undefined : /^ankylo: (\w+)/m.exec(stderr)?.[1] ?? "none";
        if (code !== call.code || exitCode === 2) unexpected.push(`${call.line}: ${stderr}\n`);
        if (call.prints === undefined) continue;
        values[call.prints] = stdout.startsWith("{")
          ? /"name":"(.*?)"/.exec(stdout)?.[1] ?? stdout
          : stdout.split("\n")[0];
      }
    }, { accessToken: token, follow: `file://${archive}` }), {
    accessToken: token,
    archive: `file://${archive}`,
    audit: "all",
  })
    .finally(() => Deno.remove(archive, { recursive: true }));
  equal(unexpected.length, 0, unexpected.join(""));
});

Deno.test("a call that those nodes refuse sends its request to the mock that its mistakes never reach", async () => {
  await withStub(refusal, async (_run, sent, url) => {
    for (const call of commandCalls.filter(({ code }) => code !== undefined)) {
      const words = wordsOf(call, { URL: url, DIR: "/DIR" });
      equal(words.includes("--url"), call.sends !== undefined, call.line);
      if (call.sends === undefined) continue;
      const { exitCode } = await cli(words);
      const requests = sent.splice(0).map(({ method, path }) => `${method} ${path}`);
      deepEqual([call.line, exitCode, requests[0]], [call.line, 1, call.sends]);
    }
  });
});

Deno.test("every command refuses an unknown option, a surplus argument, and an empty, missing or dropped value", async () => {
  await withoutEffect(async (values) => {
    const accepted: string[] = [];
    for (const call of commandCalls) {
      for (const [words, ...reasons] of mistakesIn(call, values)) {
        const { exitCode, stderr } = await cli(words, { stdin: call.stdin });
        if (exitCode !== 2 || !reasons.some((one) => stderr.includes(one))) {
          accepted.push(`${words.join(" ")}: ${stderr}`);
        }
      }
    }
    equal(accepted.length, 0, accepted.join(""));
  });
});

Deno.test("a bulk deletion needs --yes in a script, and a word of its own for all keys", async () => {
  const refusals: readonly (readonly [line: string, reason: RegExp])[] = [
    ["del --prefix a/", /use --yes/],
    ["del --all", /use --yes/],
    ["queue purge mail", /use --yes/],
    ["partition drop e/ 2020-01-01", /use --yes/],
    ["tenant remove a/", /use --yes/],
    ["conflicts dismiss --prefix a/", /use --yes/],
    ["conflicts dismiss --all", /use --yes/],
    ["backup expire", /use --yes/],
    ["backup expire --keep 1d", /use --yes/],
    ["backup expire --drop-timeline old", /use --yes/],
    ["restore --to 1h --prefix a/ --delete-new", /use --yes/],
    ["del --yes", /exactly one/],
    ["del --all --prefix a/ --yes", /exactly one/],
    ["conflicts dismiss --yes", /exactly one/],
    ["undo --since 1h --yes", /exactly one/],
    ["restore --to 1h --delete-new --yes", /--all/],
    ["restore --to 1h --prefix a/ --into-prefix= --delete-new --yes", /del --all/],
    ...["del", "conflicts dismiss", "undo --since 1h", "restore --to 1h"].flatMap((command) => [
      [`${command} --prefix [] --key-format tuple --yes`, /is empty/] as const,
      [`${command} --prefix \t --key-base64 --yes`, /is empty|not base64/] as const,
    ]),
  ];
  await expectRefusals(refusals);
});

Deno.test("every --keep refuses m, and no duration accepts a number without a unit", async () => {
  const refusals = commandCalls.flatMap((call) => {
    const name = nameOf(call);
    const line = call.line.replace(/ --keep \S+| -- .*/, "") +
      (/ -- /.test(call.line) ? " true" : "");
    return commandOf(name).options.filter(({ flags }) => /<duration>/i.test(flags)).flatMap((
      { long },
    ) => [
      [`${line} ${long} 60000`, /needs a unit/] as const,
      ...long?.endsWith("keep") ? [[`${line} ${long} 6m`, /write min/] as const] : [],
    ]);
  });
  equal(refusals.filter(([line]) => line.endsWith("6m")).length, 5);
  await expectRefusals([...refusals, ["touch a 60", /a unit/], ["lease grant 60", /a unit/]]);
});

Deno.test("an option of another mode is refused", async () => {
  await expectRefusals([
    "del --all --yes --where n=1",
    "del --prefix a/ --yes --if-match 1",
    "undelete a --ttl 1h --no-ttl",
    "list --count --limit 1",
    "list --count --reverse",
    "list --all --group n",
    "lease run --json true",
    "elect leader --stop-timeout 1s",
    "drain n1 --undo --shards",
    "split --cancel --at 80000000",
    "serve --print-config --print-command",
    "serve --output json",
    "check --encryption-key-file keys",
    "audit verify --encryption-key-file keys",
    "backup list --key-file keys",
    "backup list --from DIR",
    "backup expire --yes --drop-timeline old --keep 1d",
    "restore --to 1h --from DIR --data-dir DIR/new",
    "restore --to 1h --key a --diff --dry-run",
    "conflicts policy a/ none --keep 1d",
    "shell --output json",
  ].map((line) => {
    const lastFlag = line.split(" ").findLast((word) => word.startsWith("--"));
    return [
      line,
      new RegExp(`^(?=.*${lastFlag}\\b).*(cannot be combined|requires|leave out|instead)`),
    ];
  }));
});

function refusal(): Response {
  return new Response(null, { status: 400 });
}

function* leavesOf(command: Command, path = ""): Generator<[string, Command]> {
  if (command.commands.length === 0) yield [path, command];
  for (const one of command.commands) yield* leavesOf(one, `${path} ${one.name()}`.trim());
}

function commandOf(name: string): Command {
  return commands.get(name) ?? fail(`Unknown command ${name}`);
}

function nameOf({ line }: CommandCall): string {
  return [...commands.keys()].find((name) => `${line} `.startsWith(`${name} `)) ?? line;
}

function wordsOf(call: CommandCall, values: Readonly<Record<string, string>>): string[] {
  const words = call.line.split(" ").map((word) =>
    word.replace(/DIR|URL|PORT|STAMP|LEASE|JOB|BACKUP/, (name) => values[name] ?? name)
  );
  const hasUrl = commands.get(nameOf(call))?.options.some(({ long }) => long === "--url");
  return hasUrl ? withOptions(words, ["--url", values.URL]) : words;
}

function withOptions(words: readonly string[], options: readonly string[]): string[] {
  return words.toSpliced(words.includes("--") ? words.indexOf("--") : words.length, 0, ...options);
}

/** Yields wrong variants of a call, each with the texts of which its refusal must have one. They name the mistake. */
function* mistakesIn(
  call: CommandCall,
  values: Readonly<Record<string, string>>,
): Generator<[words: string[], ...reasons: string[]]> {
  const name = nameOf(call);
  const { options, registeredArguments } = commandOf(name);
  const words = wordsOf(call, values);
  const mayBeEmpty = Object.values(emptyValues).flat();
  for (const flag of ["--no-such-option", "--version"]) {
    yield [withOptions(words, [flag]), `unknown option '${flag}'`];
  }
  const first = name.split(" ").length;
  const end = words.findIndex((word, at) => at >= first && /^-./.test(word));
  const given = words.slice(first, end < 0 ? undefined : end);
  const withArguments = (other: readonly string[]) =>
    words.toSpliced(first, given.length, ...other);
  const complete = registeredArguments.map((_, at) => given[at] ?? "1");
  if (!registeredArguments.some(({ variadic }) => variadic)) {
    yield [withArguments([...complete, "surplus"]), "too many arguments"];
  }
  for (const [at, argument] of registeredArguments.entries()) {
    if (mayBeEmpty.includes(`${name} <${argument.name()}>`)) continue;
    yield [
      withArguments([...complete.slice(0, at), "", ...given.slice(at + 1)]),
      `<${argument.name()}> is empty`,
      `value '' is invalid for argument '${argument.name()}'`,
      `${argument.name()} is empty`,
    ];
  }
  for (const option of options.filter(({ required, optional }) => required || optional)) {
    const flag = option.long ?? "";
    if (!mayBeEmpty.includes(`${name} ${flag}`)) {
      yield [withOptions(words, [flag, ""]), `${flag} is empty`];
    }
    if (option.required) yield [withOptions(words, [flag, flag]), `${flag} has no value`];
    const [one, other] = twoValuesOf(option);
    if (other === undefined || option.variadic || collects(option, one, other)) continue;
    yield [withOptions(words, [flag, one, flag, other]), `${flag} is given twice`];
  }
}

function twoValuesOf(option: Option): readonly string[] {
  const found = option.argChoices ??
    samples.filter((text) => ignoring(Error, () => parse(option, text)) !== undefined);
  equal(found.length > 1 || found === option.argChoices, true, `no samples for ${option.flags}`);
  return found;
}

function collects(option: Option, one: string, other: string): boolean {
  return !isDeepStrictEqual(parse(option, other, parse(option, one)), parse(option, other));
}

function parse({ parseArg }: Option, text: string, earlier?: unknown): unknown {
  return parseArg === undefined ? text : parseArg(text, earlier);
}

async function expectRefusals(cases: readonly (readonly [string, RegExp])[]): Promise<void> {
  await withoutEffect(async (values) => {
    for (const [line, reason] of cases) {
      const { exitCode, stderr } = await cli(wordsOf({ line }, values));
      equal(exitCode, 2, `${line}: ${stderr}`);
      match(stderr, reason, `${line}: ${stderr}`);
    }
  });
}

/** Runs commands with a server that must receive no request, and a directory that must stay empty. */
async function withoutEffect(
  test: (values: Readonly<Record<string, string>>) => Promise<void>,
): Promise<void> {
  const folder = await Deno.makeTempDir({ prefix: "ankylo_mistakes_" });
  try {
    await withStub(refusal, async (_run, sent, url) => {
      await test({ DIR: folder, URL: url });
      deepEqual(sent.map(({ method, path }) => `${method} ${path}`), []);
    });
    deepEqual([...Deno.readDirSync(folder)], []);
  } finally {
    await Deno.remove(folder, { recursive: true });
  }
}
