/**
 * `ankylo quota`: shows and changes the bounds for what prefixes take on disk.
 *
 * @module
 */
import type { Command } from "commander";
import type { CliIo } from "../cli_io.ts";
import {
  allKeysHelp,
  keyBytes,
  prefixBase64Help,
  prefixShown,
  rulePrefixHelp,
  ruleSelection,
  withQuery,
} from "../support/key_argument.ts";
import { printJson, printTable, sizeText } from "../support/output.ts";
import {
  clientOf,
  type KeyVerbOptions,
  size,
  wholeNumber,
  withExamples,
  withServer,
} from "../support/verb_options.ts";
import { readQuotas } from "../support/quota_pages.ts";
import type { Quota } from "../support/responses.ts";

type ListOptions = KeyVerbOptions & { readonly limit?: number };

const route = "/v1/admin/quotas";

export function defineQuota(command: Command, io: CliIo): void {
  withExamples(command, [
    "quota",
    "quota set shop/ 10GiB",
    "quota set 't/*/' 100MiB",
    "quota remove shop/",
  ]);
  const list = command
    .command("list", { isDefault: true })
    .description("list quotas and their usage, or the fullest instances of a pattern")
    .argument(
      "[prefix]",
      "a prefix, such as t/acme/, or the pattern of a quota, such as 't/*/'; '' for all",
    )
    .option(
      "--limit <count>",
      "maximum number of rows (default: all quotas, 256 instances)",
      wholeNumber(1, 1_000_000),
    )
    .option("--key-base64", prefixBase64Help);
  withServer(list, ["quota list", "quota list t/acme/", "quota list 't/*/' --limit 10"]);
  list.action(async (prefix: string | undefined, options: ListOptions) => {
    const answer = await readQuotas(clientOf(io, options), {
      prefix: prefix === undefined ? undefined : keyBytes(prefix, options.keyBase64 === true),
      limit: options.limit,
    });
    if (options.output === "json") return await printJson(io, answer);
    await printQuotas(io, answer.quotas);
    if (answer.more) await io.write(`only the first ${answer.quotas.length} are shown\n`);
  });

  const set = command
    .command("set")
    .description("set a quota. Writes under the prefix are rejected while it is exceeded")
    .argument("<prefix>", `${rulePrefixHelp}; 't/*/' limits each tenant`)
    .argument(
      "<size>",
      "limit of live data, such as 10GiB; old versions may take twice as much",
      size,
    )
    .option("--all", allKeysHelp)
    .option("--key-base64", prefixBase64Help);
  withServer(set, ["quota set shop/ 10GiB", "quota set 't/*/' 100MiB"]);
  set.action(async (prefix: string, bytes: number, options: KeyVerbOptions) => {
    const call = { method: "PUT", json: { bytes } } as const;
    const answer = await clientOf(io, options).json<Quota>(
      withQuery(route, ruleSelection(prefix, options)),
      call,
    );
    if (options.output === "json") return await printJson(io, answer);
    await printQuotas(io, [answer]);
  });

  const remove = command
    .command("remove")
    .description("remove the quota of a prefix")
    .argument("<prefix>", rulePrefixHelp)
    .option("--all", allKeysHelp)
    .option("--key-base64", prefixBase64Help);
  withServer(remove, ["quota remove shop/"]);
  remove.action(async (prefix: string, options: KeyVerbOptions) => {
    const answer = await clientOf(io, options).json(
      withQuery(route, ruleSelection(prefix, options)),
      {
        method: "DELETE",
      },
    );
    if (options.output === "json") return await printJson(io, answer);
    await io.write(answer.deleted === false ? "there was no such quota\n" : "removed\n");
  });
}

function printQuotas(io: CliIo, quotas: readonly Quota[]): Promise<void> {
  const rows = quotas.map((quota) => [
    quota.prefix === ""
      ? "all keys"
      : prefixShown(quota) + (quota.kind === "pattern" ? " (fullest)" : ""),
    sizeText(quota.bytes),
    sizeText(quota.live ?? quota.used),
    quota.retained === undefined ? "" : sizeText(quota.retained),
    !quota.exceeded ? "accepted" : quota.kind === "pattern" ? "some rejected" : "rejected",
  ]);
  return printTable(io, ["keys", "quota", "live", "retained", "writes"], rows);
}
