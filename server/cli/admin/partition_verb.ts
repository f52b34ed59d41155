/**
 * `ankylo partition`: cuts a prefix into local partitions, lists them, and drops one.
 *
 * @module
 */
import { type Command, Option } from "commander";
import { localPartitionNamed, localPartitionOf, partitionUnits } from "../../node/definitions.ts";
import { latin1Bytes } from "../../../storage/env/mod.ts";
import { partitionCountMax } from "../../formats/limits.ts";
import type { CliIo } from "../cli_io.ts";
import {
  allKeysHelp,
  keyBytes,
  prefixBase64Help,
  prefixShown,
  prefixText,
  queryOf,
  rulePrefixHelp,
  ruleSelection,
  withQuery,
} from "../support/key_argument.ts";
import { counted, printJson, printTable, visible } from "../support/output.ts";
import { countRange, readRange } from "../support/range_reads.ts";
import type { ServerCalls } from "../support/server_calls.ts";
import {
  clientOf,
  keepDuration,
  type KeyVerbOptions,
  withExamples,
  withServer,
} from "../support/verb_options.ts";
import type { Partitions } from "../support/responses.ts";
import {
  confirmDeletion,
  confirmLoss,
  requireYesInScript,
  yesHelp,
} from "../support/confirmation.ts";
import { parseDurationMs } from "../../formats/durations.ts";

interface PartitionOptions extends KeyVerbOptions {
  readonly by?: string;
  readonly keep?: string;
  readonly yes?: boolean;
}

type Partition = Rule["partitions"][number];

type Rule = Partitions["rules"][number];

const route = "/v1/admin/partitions";

export function definePartition(command: Command, io: CliIo): void {
  withExamples(command, [
    "partition set events/ --by day --keep 30d",
    "partition list",
    "partition drop events/ 2026-11-01",
  ]);

  const list = command
    .command("list")
    .description("list partitioning rules and non-empty partitions")
    .argument("[prefix]", "show only the rule for this prefix, which may be ''")
    .option("--key-base64", prefixBase64Help);
  withServer(list, ["partition list", "partition list events/ --output json"]);
  list.action((prefix: string | undefined, options: PartitionOptions) =>
    runList(io, prefix, options)
  );

  const set = command
    .command("set")
    .description("set the partitioning rule for a prefix")
    .argument(
      "<prefix>",
      "key prefix; in each key it is followed by a date, or by a segment and a slash; '' with --all for all keys",
    )
    .addOption(
      new Option("--by <unit>", "partitioning unit").choices(partitionUnits)
        .makeOptionMandatory(),
    )
    .option(
      "--keep <duration>",
      "drop each partition this long after its period ends (default: never)",
      keepDuration,
    )
    .option("-y, --yes", "do not ask before a rule that drops existing keys")
    .option("--key-base64", prefixBase64Help)
    .option("--all", allKeysHelp);
  withServer(set, [
    "partition set events/ --by day --keep 30d",
    "partition set tenant/ --by segment",
  ]);
  set.action(async (prefix: string, options: PartitionOptions) => {
    const path = withQuery(route, ruleSelection(prefix, options));
    if (options.yes !== true) await confirmExpiry(io, prefix, options);
    const request = { method: "PUT", json: { by: options.by, keep: options.keep } } as const;
    const answer = await clientOf(io, options).json(path, request);
    await (options.output === "json" ? printJson(io, answer) : io.write("set\n"));
  });

  const drop = command
    .command("drop")
    .description("delete all keys in a partition atomically")
    .argument("<prefix>", rulePrefixHelp)
    .argument("<name>", "partition name: a date such as 2026-11-01, or a segment")
    .option("--key-base64", "the prefix and name are base64-encoded")
    .option("-y, --yes", yesHelp)
    .option("--all", allKeysHelp);
  withServer(drop, [
    "partition drop events/ 2026-11-01",
    "partition drop tenant/ acme --yes",
  ]);
  drop.action((prefix: string, name: string, options: PartitionOptions) =>
    runDrop(io, { prefix, name }, options)
  );

  const remove = command
    .command("remove")
    .description("remove a partitioning rule without deleting its keys")
    .argument("<prefix>", rulePrefixHelp)
    .option("--key-base64", prefixBase64Help)
    .option("--all", allKeysHelp);
  withServer(remove, ["partition remove events/"]);
  remove.action(async (prefix: string, options: PartitionOptions) => {
    const answer = await clientOf(io, options).json(
      withQuery(route, ruleSelection(prefix, options)),
      {
        method: "DELETE",
      },
    );
    if (options.output === "json") return await printJson(io, answer);
    await io.write(answer.deleted === true ? "removed\n" : "there was no such rule\n");
  });
}

async function rulesOf(
  client: ServerCalls,
  query: Parameters<typeof queryOf>[0],
): Promise<readonly Rule[]> {
  return (await client.json<Partitions>(withQuery(route, query))).rules;
}

async function runList(
  io: CliIo,
  given: string | undefined,
  options: PartitionOptions,
): Promise<void> {
  const client = clientOf(io, options);
  const only = given === undefined ? undefined : keyBytes(given, options.keyBase64 === true);
  const rules = (await rulesOf(client, { prefix: only })).map((rule) => ({
    ...rule,
    partitions: [...rule.partitions],
  }));
  for (const rule of rules) {
    const prefix = bytesOf(rule.prefix, rule.prefixBase64);
    while (rule.more) {
      const last = rule.partitions.at(-1);
      const after = bytesOf(last?.name, last?.nameBase64);
      const page = (await rulesOf(client, { prefix, after, limit: `${partitionCountMax}` })).at(0);
      rule.partitions.push(...page?.partitions ?? []);
      rule.more = page?.more === true;
    }
  }
  if (options.output === "json") return await printJson(io, { rules });
  const rows = rules.flatMap((rule) => {
    const lead = [prefixShown(rule), rule.by, rule.keep ?? "forever"];
    const partitions = rule.partitions.length === 0 ? [{ name: "" }] : rule.partitions;
    return partitions.map(({ name, nameBase64, keptUntil = "" }: Partition) => [
      ...lead,
      name ?? `base64:${nameBase64}`,
      keptUntil,
    ]);
  });
  await printTable(io, ["prefix", "by", "keep", "partition", "kept until"], rows);
}

/** Asks before a rule that would drop existing keys at once. */
async function confirmExpiry(io: CliIo, given: string, options: PartitionOptions): Promise<void> {
  const unit = partitionUnits.find((one) => one === options.by);
  if (options.keep === undefined || unit === undefined || unit === "segment") return;
  const prefix = prefixText(given, options.keyBase64);
  const oldestKept = new Date(Math.max(0, Date.now() - (parseDurationMs(options.keep) ?? 0)));
  const partition = localPartitionOf({ prefix, unit }, prefix + oldestKept.toISOString());
  if (partition === undefined) return;
  const range = { start: latin1Bytes(`${prefix}0`), end: latin1Bytes(partition.prefix) };
  const path = withQuery("/v1/kv", { ...range, keys_only: "true", limit: "1" });
  const { entries } = await readRange(io, clientOf(io, options), path);
  if ((entries as unknown[]).length === 0) return;
  confirmLoss(io, `This rule drops the existing keys of partitions before ${partition.name}`);
}

async function runDrop(
  io: CliIo,
  given: { readonly prefix: string; readonly name: string },
  options: PartitionOptions,
): Promise<void> {
  const client = clientOf(io, options);
  const isBase64 = options.keyBase64 === true;
  const path = withQuery(route, ruleSelection(given.prefix, options));
  requireYesInScript(io, options, "a partition");
  if (options.yes !== true) {
    const [prefix, name] = [given.prefix, given.name].map((text) => prefixText(text, isBase64));
    const rule = (await rulesOf(client, { prefix: latin1Bytes(prefix), limit: "0" })).at(0);
    // The server says what is wrong with a name.
    const partition = rule && localPartitionNamed({ prefix, unit: rule.by }, name);
    if (partition !== undefined) {
      const { count } = await countRange(io, client, { prefix: latin1Bytes(partition.prefix) });
      if (count > 0) confirmDeletion(io, counted(count, "key"));
    }
  }
  const answer = await client.json(path, {
    method: "POST",
    headers: { "idempotency-key": crypto.randomUUID() },
    json: { [isBase64 ? "dropBase64" : "drop"]: given.name },
  });
  if (options.output === "json") return await printJson(io, answer);
  await io.write(`dropped ${visible(prefixShown(answer))} at ${answer.versionstamp}\n`);
}

function bytesOf(text: string | undefined, base64: string | undefined): Uint8Array {
  return keyBytes(text ?? base64 ?? "", text === undefined);
}
