/**
 * `ankylo incr`: adds to a number atomically.
 *
 * The server adds only to JSON numbers. An integer stored as text, as by `put n 5` or an import from Redis, is
 * updated by compare-and-set, and keeps its content type, expiry and lease.
 *
 * @module
 */
import { type Command, InvalidArgumentError, Option } from "commander";
import { utf8Text } from "../../node/values.ts";
import { exactNumber } from "../../formats/exact_json.ts";
import { CliError } from "../support/cli_error.ts";
import type { CliIo } from "../cli_io.ts";
import { type ConditionOptions, withWhere, writeWhere } from "./conditional_write.ts";
import { remainingTtl } from "./expiry_verbs.ts";
import { replaceLeased } from "./leased_write.ts";
import { keyBytes, keyPath, withQuery } from "../support/key_argument.ts";
import { printJson } from "../support/output.ts";
import type { ServerCalls } from "../support/server_calls.ts";
import { clientOf, duration, type KeyVerbOptions, withServer } from "../support/verb_options.ts";

interface IncrementOptions extends KeyVerbOptions, ConditionOptions {
  readonly ttl?: string;
  readonly window?: string;
  readonly field?: string;
}

interface Increment extends IncrementOptions {
  readonly key: Uint8Array;
  readonly amount: string;
}

const attemptCountMax = 100;
const integerPattern = /^(-?(?:0|[1-9]\d{0,999}))(\r?\n)?$/;

/** Adds `incr`. */
export function defineIncr(command: Command, io: CliIo): void {
  command
    .argument("<key>", "the key, as text")
    .argument("[amount]", "number to add, which may be negative", amountOf, "1")
    .option("--key-base64", "the key is base64-encoded")
    .option("--field <field>", "add to this field of a JSON document, such as stock or price.net")
    .option("--ttl <duration>", "new time to live (default: keep the expiry)", duration)
    .addOption(
      new Option("--window <duration>", "time to live, unless the key has one").argParser(
        duration,
      )
        .conflicts("ttl"),
    );
  withServer(withWhere(command, io), [
    "incr visits",
    "incr stock/7 -2",
    "incr stock/7 -1 --where '.>=1'",
    "incr rate/ada --window 1m",
    "incr product/mug -1 --field stock --where 'stock>=1'",
  ]);
  command.action(async (text: string, amount: string, options: IncrementOptions) => {
    const key = keyBytes(text, options.keyBase64 === true);
    const result = await increment(clientOf(io, options), { ...options, key, amount });
    await printJson(io, options.output === "json" ? result : result.value);
  });
}

function amountOf(text: string): string {
  if (/^[-+]?\d+(\.\d+)?([eE][-+]?\d+)?$/.test(text)) return text.replace(/^\+?(-?)0*(?=\d)/, "$1");
  throw new InvalidArgumentError(
    "Use a number such as 5, -2 or 0.25, without thousands separators",
  );
}

async function increment(
  client: ServerCalls,
  options: Increment,
): Promise<{ value: unknown; versionstamp: unknown }> {
  const { key, amount, ttl, window, field, where, fenced } = options;
  if ((field ?? where ?? fenced) !== undefined) {
    const mutation = { op: "add", key, value: exactNumber(amount), field, ttl, window };
    const { results, versionstamp } = await writeWhere(client, mutation, options);
    return { value: (results as unknown[])[0], versionstamp };
  }
  const mutations = [{
    op: "add",
    keyBase64: key.toBase64(),
    value: exactNumber(amount),
    ttl,
    window,
  }];
  for (let attempt = 0; attempt < attemptCountMax; attempt++) {
    const added = await client.json("/v1/txn", {
      method: "POST",
      json: { mutations },
      accepted: [400],
    });
    if (Array.isArray(added.results)) {
      return { value: added.results[0], versionstamp: added.versionstamp };
    }
    const current = await client.send(keyPath(key), { accepted: [403, 404] });
    const [, digits, lineEnd = ""] = integerPattern.exec(utf8Text(await current.bytes()) ?? "") ??
      [];
    const contentType = current.headers.get("content-type") ?? "";
    if (digits === undefined || !integerPattern.test(amount) || /json|x-deno/i.test(contentType)) {
      throw new CliError(String(added.code ?? "invalid_request"), String(added.detail));
    }
    const sum = String(BigInt(digits) + BigInt(amount));
    const ifMatch = current.headers.get("etag")?.replace("W/", "") ?? "";
    const newTtl = ttl ?? (current.headers.has("ankylo-expires-at") ? undefined : window);
    if (current.headers.has("ankylo-lease")) {
      const bytes = new TextEncoder().encode(sum + lineEnd);
      const versionstamp = await replaceLeased(client, {
        key,
        bytes,
        contentType,
        ifMatch,
        ttl: newTtl,
      });
      if (versionstamp === undefined) continue;
      return { value: exactNumber(sum), versionstamp };
    }
    const written = await client.json(
      withQuery(keyPath(key), { ttl: newTtl ?? remainingTtl(current) }),
      {
        method: "PUT",
        headers: { "content-type": contentType, "if-match": ifMatch },
        body: sum + lineEnd,
        accepted: [412],
      },
    );
    if (written.status !== 412) {
      return { value: exactNumber(sum), versionstamp: written.versionstamp };
    }
  }
  throw new CliError(
    "contended",
    "Cannot increment: the text keeps changing; store the number with -t json",
  );
}
