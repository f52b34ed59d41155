/**
 * `ankylo queue`: enqueues, leases, acknowledges and lists the items of a queue.
 *
 * @module
 */
import type { Command } from "commander";
import { contentJson } from "../../wire/entries.ts";
import { parseExactJson } from "../../wire/exact_json.ts";
import { itemType, openItem, parseItemName } from "../../wire/queue_item.ts";
import { timeText } from "../../wire/times.ts";
import { CliError } from "../support/cli_error.ts";
import type { CliIo } from "../cli_io.ts";
import { type EntryFields, shownValue, storedBytes } from "../support/entry_text.ts";
import { keyBytes, percentEncode, queryOf } from "../support/key_argument.ts";
import { printJson, printTable } from "../support/output.ts";
import { givenValue, type ValueOptions, withValue } from "../support/value_argument.ts";
import {
  clientOf,
  duration,
  rangeClientOf,
  type ServerVerbOptions,
  wholeNumber,
  withExamples,
  withServer,
} from "../support/verb_options.ts";

interface QueueOptions extends ServerVerbOptions, ValueOptions {
  readonly delay?: string;
  readonly lease?: string;
  readonly wait?: string;
  readonly limit?: number;
}

const leaseHelp = "time until the item is redelivered (default 30s)";
const idHelp = "item ID, as printed by the last take or extend";

/** Adds `queue` and its subcommands. */
export function addQueue(program: Command, io: CliIo): void {
  const group = program.command("queue").description(
    "add, take and acknowledge the items of a work queue",
  ).helpCommand(false);
  withExamples(group, ["queue add mail hello", "queue take mail --wait 10s", "queue ack mail ID"]);
  const subcommand = (name: string, example: string) =>
    withServer(group.command(name), [`queue ${name} ${example}`]).argument(
      "<queue>",
      "name of the queue",
    );

  withValue(subcommand("add", "mail hello --delay 5m"))
    .description("enqueue an item and print its ID")
    .option("--delay <duration>", "time before the item becomes available", duration)
    .action(async (queue: string, value: string | undefined, options: QueueOptions) => {
      const { body, contentType } = await givenValue(io, value, options);
      const request = { method: "POST", headers: { "content-type": contentType }, body };
      const added = await clientOf(io, options).json(
        pathOf(queue) + queryOf({ delay: options.delay }),
        request,
      );
      await (options.output === "json" ? printJson(io, added) : io.write(`${added.id}\n`));
    });
  subcommand("take", "mail --wait 10s --lease 1m")
    .description(
      "lease the next item. Prints its ID on one line and then its value, or fails with queue_empty",
    )
    .option("--lease <duration>", leaseHelp, duration)
    .option("--wait <duration>", "wait up to this long for an item, at most 5m", duration)
    .action((queue: string, options: QueueOptions) => runTake(io, queue, options));
  subcommand("extend", "mail ID --lease 5m")
    .description("extend the lease on an item and print its new ID")
    .argument("<id>", idHelp)
    .option("--lease <duration>", leaseHelp, duration)
    .action(async (queue: string, id: string, options: QueueOptions) => {
      const path = pathOf(queue, id) + queryOf({ for: options.lease });
      const kept = await clientOf(io, options).json(path, { method: "PUT" });
      await (options.output === "json" ? printJson(io, kept) : io.write(`${kept.id}\n`));
    });
  subcommand("ack", "mail ID")
    .description("acknowledge and delete an item")
    .argument("<id>", idHelp)
    .action(async (queue: string, id: string, options: QueueOptions) => {
      const ended = await clientOf(io, options).json(pathOf(queue, id), { method: "DELETE" });
      if (ended.deleted !== true) {
        throw new CliError(
          "not_found",
          "No item has this ID: it was acknowledged, extended or redelivered",
        );
      }
      await (options.output === "json" ? printJson(io, ended) : io.write("acknowledged\n"));
    });
  subcommand("list", "mail/dead")
    .description("list items in delivery order without leasing them")
    .option("-l, --limit <n>", "maximum number of items", wholeNumber(1), 100)
    .action((queue: string, options: QueueOptions) => runList(io, queue, options));
}

/** Slashes are escaped, so that adding to the queue `a/take` does not take from `a`. */
function pathOf(...segments: string[]): string {
  const encoded = segments.map((text) =>
    percentEncode(keyBytes(text, false)).replaceAll("/", "%2F")
  );
  return `/v1/queue/${encoded.join("/")}`;
}

async function runTake(io: CliIo, queue: string, options: QueueOptions): Promise<void> {
  const isJson = options.output === "json";
  const query = queryOf({ for: options.lease, wait: options.wait, exact: String(!isJson) });
  const request = { method: "POST", headers: { accept: "application/json" } };
  const response = await clientOf(io, options).send(pathOf(queue, "take") + query, request);
  const json = await response.text();
  if (response.status === 204) {
    throw new CliError("queue_empty", `No item is available in ${JSON.stringify(queue)}`);
  }
  if (isJson) return await io.write(`${json.trimEnd()}\n`);
  const item = JSON.parse(json);
  await io.write(`${item.id}\n`);
  await io.write(storedBytes(json, item));
  if (io.isOutputTerminal) await io.write("\n");
}

async function runList(io: CliIo, queue: string, options: QueueOptions): Promise<void> {
  const query = queryOf({ prefix: `${queue}/0`, limit: String(options.limit) });
  const page = await rangeClientOf(io, options).json(`/v1/kv${query}`);
  const items = (page.entries as EntryFields[]).flatMap((entry) => {
    const id = entry.key?.slice(queue.length + 1) ?? "";
    const name = parseItemName(id);
    return name === undefined
      ? []
      : { id, ...payloadOf(entry), tries: name.tryCount, due: timeText(name.due) };
  });
  if (page.cursor !== null) io.writeError("more results are available: raise --limit\n");
  if (options.output === "json") return await printJson(io, { items });
  const rows = items.map((item) => [item.id, shownValue(item), String(item.tries), item.due]);
  await printTable(io, ["id", "value", "tries", "due"], rows);
}

/** Unwraps an item that has its own retry schedule. */
function payloadOf({ value, valueBase64, contentType }: EntryFields): EntryFields {
  if (contentType !== itemType) return { value, valueBase64, contentType };
  const item = openItem({ bytes: Uint8Array.fromBase64(valueBase64 ?? ""), contentType });
  return parseExactJson(
    `{${contentJson({ ...item.value, version: 0, expiresAt: undefined })}}`,
  ) as EntryFields;
}
