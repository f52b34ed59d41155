/**
 * `ankylo link`: links clusters that all take writes, shows how far they are, and compares them.
 *
 * @module
 */
import { type Command, Option } from "commander";
import { parseTokens } from "../../config/credentials.ts";
import { decodeTextFile } from "../../config/text_file.ts";
import { CliError, usageError } from "../support/cli_error.ts";
import { type CliIo, readInput } from "../cli_io.ts";
import { shownKey } from "../support/entry_text.ts";
import { runJob } from "../support/job_follower.ts";
import { prefixShown } from "../support/key_argument.ts";
import { ageText, grouped, printJson, printTable, sizeText, visible } from "../support/output.ts";
import { Progress } from "../support/progress.ts";
import {
  clientOf,
  duration,
  type ServerVerbOptions,
  size,
  withExamples,
  withServer,
} from "../support/verb_options.ts";
import type { Link, Links } from "../support/responses.ts";
import { type Segment, segment } from "../support/api_paths.ts";
import { runWait } from "./link_wait.ts";

interface LinkOptions extends ServerVerbOptions {
  readonly as?: string;
  readonly prefix?: readonly string[];
  readonly partial?: boolean;
  readonly keyBase64?: boolean;
  readonly direction?: string;
  readonly peerUrl?: string;
  readonly peerTokenFile?: string;
  readonly ca?: string;
  readonly rate?: number;
  readonly force?: boolean;
}

interface Comparison {
  readonly keyCount: number;
  readonly differingCount: number;
  /** Absent from a server of release 0.6.0, which also disregards the backlog. */
  readonly valuesCompared?: boolean;
  readonly differing: readonly { readonly key?: string; readonly keyBase64?: string }[];
}

const route = "/v1/admin/links";
const nameHelp = "name of the remote cluster";
const tokenHelp = "file containing an access token for the remote cluster";
const urlHelp = "URL of the remote cluster, or a comma-separated list of its nodes' URLs";

export function defineLink(command: Command, io: CliIo): void {
  withExamples(command, ["link add west https://west:4512 --as east", "link list"]);
  const verb = (name: string, description: string, examples = [`link ${name} west`]) =>
    withServer(command.command(name).description(description), examples);
  const withTerms = (part: Command) =>
    part
      .option("--peer-token-file <file>", tokenHelp)
      .option("--ca <file>", "CA certificate (PEM) used to verify the remote cluster")
      .option(
        "--rate <size>",
        "bandwidth limit in bytes per second for each direction; 0 for no limit",
        size,
      );

  const add = verb(
    "add",
    "start replicating with another cluster. Existing keys on both sides are merged",
    [
      "link add west https://west:4512 --as east --peer-token-file west.token",
      "link add west https://w1:4512,https://w2:4512 --prefix shop/ --direction out",
    ],
  )
    .argument("<name>", nameHelp)
    .argument("<url>", urlHelp)
    .option("--as <name>", "name of the local cluster; required for its first link")
    .option(
      "--prefix <prefix>",
      "replicate only keys with this prefix, which ends with / or :; may be repeated",
      (prefix: string, before: readonly string[] = []) => [...before, prefix],
    )
    .option("--partial", "allow prefixes that end within a name, and so match longer names too")
    .option("--key-base64", "the prefixes are base64-encoded")
    .addOption(
      new Option(
        "--direction <direction>",
        "in only receives changes, out only sends them (default both)",
      )
        .choices(["both", "in", "out"]),
    );
  withTerms(add).action((name: string, peerUrl: string, options: LinkOptions) =>
    runPut(io, name, { ...options, peerUrl })
  );

  verb("list", "list links with their state and replication lag", [
    "link list",
    "link list --output json",
  ])
    .action((options: LinkOptions) => runList(io, options));

  const set = verb("set", "change the URL, token, CA certificate or bandwidth limit of a link", [
    "link set west --rate 0",
  ])
    .argument("<link>", nameHelp)
    .option("--peer-url <url>", urlHelp);
  withTerms(set).action(async (name: string, options: LinkOptions) => {
    const { peerUrl, peerTokenFile, ca, rate } = options;
    if ((peerUrl ?? peerTokenFile ?? ca ?? rate) === undefined) {
      throw usageError("Nothing to change: specify --peer-url, --peer-token-file, --ca or --rate");
    }
    const links = (await clientOf(io, options).json<Links>(route)).links;
    if (links.some((link) => link.name === name)) return await runPut(io, name, options);
    throw new CliError("not_found", `Cannot change ${name}: there is no such link`);
  });

  verb("pause", "pause replication in both directions")
    .argument("<link>", nameHelp)
    .action(async (name: string, options: LinkOptions) => {
      const answer = await clientOf(io, options).json(`${pathOf(name)}/pause`, { method: "POST" });
      await printOrder(io, { name, options, answer, done: "paused" });
    });

  verb("remove", "remove a link that has no backlog. Both clusters keep their data", [
    "link remove west",
    "link remove west --force",
  ])
    .argument("<link>", nameHelp)
    .option("--force", "remove it even if a cluster may lack writes of the other, or is lost")
    .action((name: string, options: LinkOptions) => runRemove(io, name, options));

  verb("wait", "wait until the remote cluster has every write from before this command", [
    "link wait west",
    "link wait west --timeout 10m",
  ])
    .argument("<link>", nameHelp)
    .option("--timeout <duration>", "exit with 1 after this time (default: no limit)", duration)
    .action((name: string, options: LinkOptions) => runWait(io, name, options));

  verb("resume", "resume a link that was paused manually, by a restore or by a promotion", [
    "link resume west",
    "link resume west --peer-token-file west.token",
  ])
    .argument("<link>", nameHelp)
    .option("--peer-token-file <file>", `${tokenHelp}; archives do not contain it`)
    .action((name: string, options: LinkOptions) => runResume(io, name, options));

  verb(
    "check",
    "compare the data of both clusters online. Exits with 1 if any keys differ, or a backlog remains",
  )
    .argument("<link>", nameHelp)
    .action((name: string, options: LinkOptions) => runCheck(io, name, options));
}

function pathOf(name: string): `${typeof route}/${Segment}` {
  return `${route}/${segment(name)}`;
}

async function runPut(io: CliIo, name: string, options: LinkOptions): Promise<void> {
  const { peerUrl: url, as, prefix, direction, rate: bytesPerSecond, peerTokenFile } = options;
  const read = async (path: string) => decodeTextFile(await readInput(io, path));
  const json = {
    url,
    as,
    prefixes: options.keyBase64 ? prefix?.map((prefixBase64) => ({ prefixBase64 })) : prefix,
    partial: options.partial,
    direction,
    bytesPerSecond,
    token: peerTokenFile && tokenIn(await read(peerTokenFile), peerTokenFile),
    ca: options.ca && await read(options.ca),
  };
  const answer = await clientOf(io, options).json<Link>(pathOf(name), { method: "PUT", json });
  if (options.output === "json") return await printJson(io, answer);
  await io.write(stateLine(answer));
  io.writeError(backlogLines(answer));
}

async function runResume(io: CliIo, name: string, options: LinkOptions): Promise<void> {
  const client = clientOf(io, options);
  const { peerTokenFile } = options;
  // A server of release 0.6.0 would ignore a token in the body of the resumption.
  if (peerTokenFile !== undefined) {
    const token = tokenIn(decodeTextFile(await readInput(io, peerTokenFile)), peerTokenFile);
    await client.json(pathOf(name));
    await client.json(pathOf(name), { method: "PUT", json: { token } });
  }
  const answer = await client.json(`${pathOf(name)}/resume`, { method: "POST" });
  await printOrder(io, { name, options, answer, done: "resumed" });
}

async function runRemove(io: CliIo, name: string, options: LinkOptions): Promise<void> {
  const client = clientOf(io, options);
  // A server of release 0.6.0 knows no `force`, and needs none.
  const isForced = options.force && "firstCopy" in await client.json(pathOf(name));
  const path = isForced ? `${pathOf(name)}?force=true` as const : pathOf(name);
  using _progress = new Progress(io, { unit: "keys", isDeferred: true });
  const answer = await client.json(path, { method: "DELETE" });
  await (options.output === "json" ? printJson(io, answer) : io.write("removed\n"));
}

/** Confirms an order. The backlog goes to stderr, because scripts read the single word. */
async function printOrder(
  io: CliIo,
  { name, options, answer, done }: {
    readonly name: string;
    readonly options: LinkOptions;
    readonly answer: object;
    readonly done: string;
  },
): Promise<void> {
  if (options.output === "json") return await printJson(io, answer);
  await io.write(`${done}\n`);
  try {
    io.writeError(backlogLines(await clientOf(io, options).json<Link>(pathOf(name))));
  } catch (error) {
    if (!(error instanceof CliError)) throw error;
    io.writeError(`the backlog is unknown: ${visible(error.message)}\n`);
  }
}

/** Says what each cluster still lacks. */
function backlogLines({ name, waitingKeys, copies }: Link): string {
  const isCopyingIn = copies.some(({ direction }) => direction === "in");
  return [
    waitingKeys > 0 &&
    `${name} has yet to receive about ${grouped(waitingKeys)} keys; see ankylo link wait`,
    isCopyingIn && `the copy from ${name} is incomplete`,
  ].flatMap((line) => line ? `${visible(line)}\n` : []).join("");
}

/** Returns the first token of a file in the form of `--access-token-file`. */
function tokenIn(text: string, path: string): string {
  try {
    return parseTokens(text, path)[0].token;
  } catch {
    throw usageError(`Invalid --peer-token-file ${path}: expected TOKEN or NAME:TOKEN`);
  }
}

function stateLine({ name, state, reason, detail }: Link): string {
  const why = `${reason === null ? "" : ` (${reason})`}${detail === null ? "" : `: ${detail}`}`;
  return `${visible(`${name} is ${state}${why}`)}\n`;
}

async function runList(io: CliIo, options: LinkOptions): Promise<void> {
  const answer = await clientOf(io, options).json<Links>(route);
  if (options.output === "json") return await printJson(io, answer);
  const links = answer.links;
  if (links.length === 0) return await io.write("no links\n");
  await io.write(`this cluster is ${visible(String(answer.name))}\n`);
  await printTable(
    io,
    [
      "link",
      "state",
      "duration",
      "lag",
      "backlog",
      "received up to",
      "clock offset",
      "conflicts",
      "direction",
      "keys",
      "URL",
    ],
    links.map(({ clockAheadMs: aheadMs, bytesPerSecond, ...link }) => [
      link.name,
      link.copies.reduce<string>(
        (text, { direction, progress }) => `${text}, ${direction} ${Math.floor(progress * 100)} %`,
        link.state,
      ),
      ageText(Math.max(0, Date.now() - Date.parse(link.since))),
      ageText(link.lagMs),
      link.waitingKeys === 0
        ? ""
        : `${grouped(link.waitingKeys)} keys, ${sizeText(link.waitingBytes)}`,
      link.receivedUpTo?.replace(/\.\d+Z$/, "Z") ?? "",
      aheadMs === null ? "" : `${aheadMs < 0 ? "-" : "+"}${ageText(Math.abs(aheadMs))}`,
      grouped(link.conflicts),
      link.direction + (bytesPerSecond === 0 ? "" : `, ${sizeText(bytesPerSecond)}/s`),
      link.prefixes.map((prefix) => prefixShown(prefix) || "all").join(" "),
      link.url ?? "inbound connection",
    ]),
  );
  for (const link of links) {
    if ((link.reason ?? link.detail) !== null) await io.write(stateLine(link));
    if (!link.firstCopy) continue;
    const name = visible(link.name);
    await io.write(`the first copy from ${name} is incomplete, so this cluster serves no data\n`);
  }
}

async function runCheck(io: CliIo, name: string, options: LinkOptions): Promise<void> {
  const request = { path: `${pathOf(name)}/check`, name: "check" } as const;
  const found = await runJob<Comparison>(io, clientOf(io, options), request);
  const { keyCount, differingCount, differing } = found;
  if (options.output === "json") await printJson(io, found);
  else if (differingCount === 0) await io.write(`${grouped(keyCount)} keys, no differences\n`);
  else {
    const keys = differing.map(({ key, keyBase64 }) => visible(shownKey({ key, keyBase64 })));
    await io.write(keys.map((key) => `${key}\n`).join(""));
  }
  if (found.valuesCompared !== true) {
    const backlog = found.valuesCompared === undefined ? " or the backlog" : "";
    io.writeError(
      `only the IDs of writes were compared, not values${backlog}: a cluster runs release 0.6.0\n`,
    );
  }
  if (differingCount === 0) return;
  const counts = `${grouped(differingCount)} of ${grouped(keyCount)}`;
  throw new CliError("keys_differ", `Keys that differ in ${name}: ${counts}`);
}
