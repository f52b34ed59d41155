/**
 * `ankylo link`: links clusters that all take writes, shows how far they are, and compares them.
 *
 * @module
 */
import { type Command, Option } from "commander";
import { parseTokens } from "../config/credentials.ts";
import { CliError, usageError } from "./cli_error.ts";
import { type CliIo, readInput } from "./cli_io.ts";
import { runJob } from "./job_follower.ts";
import { type Prefixed, prefixShown } from "./key_argument.ts";
import { ageText, grouped, printJson, printTable, sizeText, visible } from "./output.ts";
import {
  clientOf,
  type ServerVerbOptions,
  size,
  withExamples,
  withServer,
} from "./verb_options.ts";

interface LinkOptions extends ServerVerbOptions {
  readonly as?: string;
  readonly prefix?: readonly string[];
  readonly keyBase64?: boolean;
  readonly direction?: string;
  readonly peerUrl?: string;
  readonly peerTokenFile?: string;
  readonly ca?: string;
  readonly rate?: number;
}

interface Link {
  readonly name: string;
  readonly url: string | null;
  readonly prefixes: readonly Prefixed[];
  readonly direction: string;
  readonly bytesPerSecond: number;
  readonly state: string;
  readonly reason: string | null;
  readonly detail: string | null;
  readonly since: string;
  readonly lagMs: number;
  readonly waitingKeys: number;
  readonly waitingBytes: number;
  readonly copies: readonly { readonly direction: string; readonly progress: number }[];
  readonly clockAheadMs: number | null;
  readonly conflicts: number;
}

interface Comparison {
  readonly keyCount: number;
  readonly differingCount: number;
  readonly differing: readonly { readonly key?: string; readonly keyBase64?: string }[];
}

const route = "/v1/admin/links";
const nameHelp = "name of the other cluster";
const urlHelp = "URL of the other cluster; those of several of its nodes with commas";

export function addLink(program: Command, io: CliIo): void {
  const command = program
    .command("link")
    .description("link this cluster with others, which all take writes")
    .helpCommand(false);
  withExamples(command, ["link add west https://west:4512 --as east", "link list"]);
  const verb = (name: string, description: string, examples = [`link ${name} west`]) =>
    withExamples(withServer(command.command(name).description(description)), examples);
  const withTerms = (part: Command) =>
    part
      .option("--peer-token-file <file>", "file with an access token of the other cluster")
      .option("--ca <file>", "PEM file of the authority that signs its certificate")
      .option("--rate <size>", "bytes a second in each direction at most; 0 for no limit", size);

  const add = verb("add", "link both clusters; the keys of both sides are joined", [
    "link add west https://west:4512 --as east --peer-token-file west.token",
    "link add west https://w1:4512,https://w2:4512 --prefix shop/ --direction out",
  ])
    .argument("<name>", nameHelp)
    .argument("<url>", urlHelp)
    .option("--as <name>", "name of this cluster; needed for its first link")
    .option(
      "--prefix <prefix>",
      "link only these keys; may be given several times",
      (prefix: string, before: readonly string[] = []) => [...before, prefix],
    )
    .option("--key-base64", "prefixes are given as base64")
    .addOption(
      new Option("--direction <way>", "in only takes, out only gives; both by default")
        .choices(["both", "in", "out"]),
    );
  withTerms(add).action((name: string, peerUrl: string, options: LinkOptions) =>
    runPut(io, name, { ...options, peerUrl })
  );

  verb("list", "show the links, and how far each is", ["link list", "link list --output json"])
    .action((options: LinkOptions) => runList(io, options));

  const set = verb("set", "change address, token, authority or rate", ["link set west --rate 0"])
    .argument("<link>", nameHelp)
    .option("--peer-url <url>", urlHelp);
  withTerms(set).action(async (name: string, options: LinkOptions) => {
    const { peerUrl, peerTokenFile, ca, rate } = options;
    if ((peerUrl ?? peerTokenFile ?? ca ?? rate) === undefined) {
      throw usageError("Cannot set nothing: give --peer-url, --peer-token-file, --ca or --rate");
    }
    const links = (await clientOf(io, options).json(route)).links as readonly Link[];
    if (links.some((link) => link.name === name)) return await runPut(io, name, options);
    throw new CliError("not_found", `Cannot change ${name}: there is no such link`);
  });

  const orders = [
    ["pause", "stop a link in both directions", "paused"],
    ["resume", "have a link go on, also after a restore", "resumed"],
    ["remove", "end a link; the keys stay on both sides", "removed"],
  ];
  for (const [order, description, done] of orders) {
    verb(order, description).argument("<link>", nameHelp)
      .action(async (name: string, options: LinkOptions) => {
        const client = clientOf(io, options);
        const answer = order === "remove"
          ? await client.json(pathOf(name), { method: "DELETE" })
          : await client.json(`${pathOf(name)}/${order}`, { method: "POST" });
        await (options.output === "json" ? printJson(io, answer) : io.write(`${done}\n`));
      });
  }

  verb("check", "compare both sides while they run; exit with 1 if keys differ")
    .argument("<link>", nameHelp)
    .action((name: string, options: LinkOptions) => runCheck(io, name, options));
}

function pathOf(name: string): string {
  return `${route}/${encodeURIComponent(name)}`;
}

async function runPut(io: CliIo, name: string, options: LinkOptions): Promise<void> {
  const { peerUrl: url, as, prefix, direction, rate: bytesPerSecond, peerTokenFile } = options;
  const read = async (path: string) => new TextDecoder().decode(await readInput(io, path));
  const json = {
    url,
    as,
    prefixes: options.keyBase64 ? prefix?.map((prefixBase64) => ({ prefixBase64 })) : prefix,
    direction,
    bytesPerSecond,
    token: peerTokenFile && tokenIn(await read(peerTokenFile), peerTokenFile),
    ca: options.ca && await read(options.ca),
  };
  const answer = await clientOf(io, options).json(pathOf(name), { method: "PUT", json });
  if (options.output === "json") return await printJson(io, answer);
  await io.write(stateLine(answer as unknown as Link));
}

/** Returns the first token of a file in the form of `--access-token-file`. */
function tokenIn(text: string, path: string): string {
  try {
    return parseTokens(text, path)[0].token;
  } catch {
    throw usageError(`Cannot use --peer-token-file ${path}: it must have TOKEN or NAME:TOKEN`);
  }
}

function stateLine({ name, state, reason, detail }: Link): string {
  const why = `${reason === null ? "" : ` (${reason})`}${detail === null ? "" : `: ${detail}`}`;
  return `${visible(`${name} is ${state}${why}`)}\n`;
}

async function runList(io: CliIo, options: LinkOptions): Promise<void> {
  const answer = await clientOf(io, options).json(route);
  if (options.output === "json") return await printJson(io, answer);
  const links = answer.links as readonly Link[];
  if (links.length === 0) return await io.write("there are no links\n");
  await io.write(`this cluster is ${visible(String(answer.name))}\n`);
  await printTable(
    io,
    ["link", "state", "for", "lag", "waiting", "clock", "conflicts", "way", "keys", "URL"],
    links.map(({ clockAheadMs: aheadMs, bytesPerSecond, ...link }) => [
      link.name,
      link.copies.reduce(
        (text, { direction, progress }) => `${text}, ${direction} ${Math.floor(progress * 100)} %`,
        link.state,
      ),
      ageText(Math.max(0, Date.now() - Date.parse(link.since))),
      ageText(link.lagMs),
      link.waitingKeys === 0
        ? ""
        : `${grouped(link.waitingKeys)} keys, ${sizeText(link.waitingBytes)}`,
      aheadMs === null ? "" : `${aheadMs < 0 ? "-" : "+"}${ageText(Math.abs(aheadMs))}`,
      grouped(link.conflicts),
      link.direction + (bytesPerSecond === 0 ? "" : `, ${sizeText(bytesPerSecond)}/s`),
      link.prefixes.map((prefix) => prefixShown(prefix) || "all").join(" "),
      link.url ?? "calls us",
    ]),
  );
  for (const link of links) {
    if ((link.reason ?? link.detail) !== null) await io.write(stateLine(link));
  }
}

async function runCheck(io: CliIo, name: string, options: LinkOptions): Promise<void> {
  const request = { path: `${pathOf(name)}/check`, name: "check" };
  const found = await runJob(io, clientOf(io, options), request);
  const { keyCount, differingCount, differing } = found as unknown as Comparison;
  if (options.output === "json") await printJson(io, found);
  else if (differingCount === 0) await io.write(`${grouped(keyCount)} keys, none differs\n`);
  else {
    const keys = differing.map(({ key, keyBase64 }) => visible(key ?? `base64:${keyBase64}`));
    await io.write(keys.map((key) => `${key}\n`).join(""));
  }
  if (differingCount === 0) return;
  const counts = `${grouped(differingCount)} of ${grouped(keyCount)}`;
  throw new CliError("keys_differ", `Keys that are not the same in ${name}: ${counts}`);
}
