/**
 * `ankylo running`: lists and cancels what is running or open on all nodes.
 *
 * @module
 */
import { type Command, Option } from "commander";
import type { CliIo } from "../cli_io.ts";
import { usageError } from "../support/cli_error.ts";
import { withQuery } from "../support/key_argument.ts";
import {
  ageText,
  counted,
  grouped,
  printJson,
  printTable,
  sizeText,
  visible,
} from "../support/output.ts";
import type { CancelledRequests, Running } from "../support/responses.ts";
import {
  clientOf,
  duration,
  type ServerVerbOptions,
  wholeNumber,
  withExamples,
  withServer,
} from "../support/verb_options.ts";

type RunningRequest = Running["requests"][number];

interface ClientOptions extends ServerVerbOptions {
  readonly by?: string;
  readonly address?: string;
}

interface ListOptions extends ClientOptions {
  readonly node?: string;
  readonly kind?: string;
  readonly minAge?: string;
  readonly limit: number;
}

const limitMax = 1_000;
const kinds: readonly RunningRequest["kind"][] = [
  "request",
  "stream",
  "watch",
  "poll",
  "lock",
  "cursor",
];

export function defineRunning(command: Command, io: CliIo): void {
  withExamples(command, ["running", "running --kind stream", "running cancel --by reports"]);
  const list = command.command("list", { isDefault: true })
    .description(
      "list them, oldest first and idle watches last; without admin on all keys, only your token's",
    )
    .option("--by <token-name>", "only those of the token with this name or id")
    .option("--address <ip>", "only those of this client address")
    .option("--node <name>", "only those on this node")
    .addOption(new Option("--kind <kind>", "only those of this kind").choices(kinds))
    .option("--min-age <duration>", "only those that are at least this old", duration)
    .option("--limit <n>", "maximum number of rows", wholeNumber(1, limitMax), 100);
  withServer(list, ["running list --min-age 10s", "running list --by reports --node node2"])
    .action((options: ListOptions) => runList(io, options));

  const cancel = command.command("cancel")
    .description("cancel one of them, or all of a token or an address; new ones are not affected")
    .argument("[id]", "ID from the list")
    .option("--by <token-name>", "cancel all of the token with this name or id")
    .option("--address <ip>", "cancel all of this client address");
  withServer(cancel, ["running cancel --by reports", "running cancel --address 10.0.0.7"])
    .action((id: string | undefined, options: ClientOptions) => runCancel(io, id, options));
}

async function runList(io: CliIo, options: ListOptions): Promise<void> {
  const { by: token, address, node, kind, minAge, limit } = options;
  const query = { token, address, node, kind, min_age: minAge, limit: String(limit) };
  const running = await clientOf(io, options).json<Running>(withQuery("/v1/running", query));
  const { requests, count, missingNodes } = running;
  warnOfMissing(io, missingNodes, "may be missing");
  if (options.output === "json") return await printJson(io, running);
  if (count === 0) return await io.write("no running requests\n");
  await printRequests(io, requests);
  if (count <= requests.length) return;
  const more = limit < limitMax ? "raise --limit, or " : "";
  await io.write(
    `the first ${grouped(requests.length)} of ${grouped(count)} are shown; ` +
      `${more}filter with --kind, --by, --address or --node\n`,
  );
}

async function runCancel(io: CliIo, id: string | undefined, options: ClientOptions): Promise<void> {
  const json = { id, token: options.by, address: options.address };
  if (Object.values(json).filter((value) => value !== undefined).length !== 1) {
    throw usageError("Specify exactly one of an ID, --by and --address");
  }
  const answer = await clientOf(io, options)
    .json<CancelledRequests>("/v1/admin/running/cancel", { method: "POST", json });
  const { cancelled, count, missingNodes } = answer;
  warnOfMissing(io, missingNodes, "may still be running");
  if (options.output === "json") return await printJson(io, answer);
  if (count === 0) return await io.write("nothing was cancelled: no running request matches\n");
  await printRequests(io, cancelled);
  const cut = count > cancelled.length ? `; the first ${grouped(cancelled.length)} are shown` : "";
  await io.write(`cancelled ${counted(count, "request")}${cut}\n`);
  if (cancelled.some(({ isWrite }) => isWrite)) {
    await io.write("a write that has begun to commit may still be applied\n");
  }
}

function warnOfMissing(io: CliIo, nodes: readonly string[], consequence: string): void {
  if (nodes.length === 0) return;
  io.writeError(
    `warning: requests on ${visible(nodes.join(", "))} ${consequence}: ` +
      "unreachable, too busy to report, or of an older release\n",
  );
}

async function printRequests(io: CliIo, requests: readonly RunningRequest[]): Promise<void> {
  await printTable(
    io,
    [
      "ID",
      "node",
      "token",
      "address",
      "kind",
      "request",
      "age",
      "memory",
      "waits for",
      "holds back",
    ],
    requests.map((one) => [
      one.id,
      one.node,
      one.tokenName ?? one.token ?? "-",
      one.address ?? "-",
      one.kind,
      `${one.operation} ${one.shape}`.trimEnd(),
      ageText(one.ageMs),
      sizeText(one.memoryBytes),
      one.waitsFor ?? "",
      one.holdsBack ?? "",
    ]),
  );
}
