/**
 * `ankylo undelete`: brings an old value of a key back.
 *
 * 1. Without `--to`, the verb finds the end of the key's last value in its history. A key with a value stays
 *    as it is.
 * 2. The server writes the old value again as a new commit, but only if the key has not changed since
 *    (`If-None-Match: *` or `If-Match`). A concurrent write wins, and the verb reports that.
 *
 * A lock that is held at present is not replaced, and the server refuses an old key of a job that still exists.
 *
 * A version that had a lease is attached to it again. Only `--ttl` or `--no-ttl` restores it without that lease.
 * One of them is required for a version that has expired.
 *
 * @module
 */
import type { Command } from "commander";
import { latin1Decode } from "../../../storage/env/mod.ts";
import { storedTypeHeader } from "../../formats/charset.ts";
import { isItemKey } from "../../queues/formats/queue_item.ts";
import { parseVersionstamp, versionstampText } from "../../formats/times.ts";
import { CliError } from "../support/cli_error.ts";
import type { CliIo } from "../cli_io.ts";
import { shownKey } from "../support/entry_text.ts";
import { remainingMs, remainingTtl } from "./expiry_verbs.ts";
import { replaceLeased } from "./leased_write.ts";
import { historyPages } from "./history_verb.ts";
import { historyPath, keyBytes, keyPath, withQuery } from "../support/key_argument.ts";
import { isLockResult } from "../support/lock_entry.ts";
import { printJson } from "../support/output.ts";
import type { ServerCalls } from "../support/server_calls.ts";
import {
  clientOf,
  duration,
  type KeyVerbOptions,
  moment,
  withServer,
} from "../support/verb_options.ts";

interface UndeleteOptions extends KeyVerbOptions {
  readonly to?: string;
  readonly ttl?: string | false;
}

export function defineUndelete(command: Command, io: CliIo): void {
  command
    .argument("<key>", "the key, as text")
    .option("--key-base64", "the key is base64-encoded")
    .option(
      "--to <version>",
      "restore the value as of this versionstamp or time, such as 14:05",
      moment,
    )
    .option(
      "--ttl <duration>",
      "restore the value with this time to live, such as 30m, and without a lease (default: keep the lease and the expiry of that version)",
      duration,
    )
    .option("--no-ttl", "restore the value without an expiry or a lease");
  withServer(command, [
    "undelete user/1",
    "undelete user/1 --to 2026-11-23T08:00:00Z",
    "undelete session/7 --ttl 30m",
  ]);
  command.action((key: string, options: UndeleteOptions) => runUndelete(io, key, options));
}

async function runUndelete(io: CliIo, given: string, options: UndeleteOptions): Promise<void> {
  const key = keyBytes(given, options.keyBase64 === true);
  const text = shownKey({ keyBase64: key.toBase64() });
  const client = clientOf(io, options);
  const current = await currentValue(client, key);
  if (current !== undefined && options.to === undefined) {
    throw new CliError(
      "key_exists",
      `Cannot undelete ${JSON.stringify(text)}: the key exists; use --to to revert ` +
        "it to an earlier version",
    );
  }
  if (current?.isLock) {
    throw new CliError(
      "lock_held",
      `Cannot undelete ${JSON.stringify(text)}: it is a lock that is held at present`,
    );
  }
  const revertTo = options.to ?? await versionBeforeEnd(client, key, text);
  const old = options.ttl === undefined
    // If that version is unreadable, the revert fails too, and with a full error message.
    ? await client.send(withQuery(keyPath(key), { at: revertTo }), {
      method: "HEAD",
      accepted: [400, 404, 410],
    })
    : undefined;
  if (old !== undefined && remainingMs(old) === 0) {
    throw new CliError(
      "version_expired",
      `Cannot undelete ${
        JSON.stringify(text)
      }: that version has expired; use --ttl, or --no-ttl to make the key permanent`,
    );
  }
  const ttl = old === undefined ? options.ttl || undefined : remainingTtl(old);
  const lease = old?.headers.get("ankylo-lease") ?? undefined;
  const print = (answer: Record<string, unknown>): Promise<void> =>
    options.output === "json"
      ? printJson(io, { ...answer, revertedTo: revertTo })
      : io.write(`${answer.versionstamp}\n`);
  if (old?.ok && current?.lease !== undefined && current.lease !== lease) {
    const versionstamp = await revertLeased(client, { key, revertTo, ifMatch: current.tag, ttl });
    io.writeError(`the key stays attached to lease ${current.lease}\n`);
    return await print({ versionstamp });
  }
  const keepLease = old === undefined ? false : lease === undefined ? undefined : true;
  const revert = (keepTtl: false | undefined) =>
    client.json(historyPath(key), {
      method: "POST",
      headers: {
        "content-type": "application/json",
        "idempotency-key": crypto.randomUUID(),
        ...(current === undefined ? { "if-none-match": "*" } : { "if-match": current.tag }),
      },
      body: JSON.stringify({ revertTo, ttl, keepTtl, keepLease }),
    });
  const answer = await revert(undefined).catch((error) => {
    // Release 0.6.0 does not know the field, and drops the expiry without it.
    if (
      options.ttl === false && error instanceof CliError &&
      (error.cause as { reason?: string })?.reason === "drops_expiry"
    ) return revert(false);
    throw lease === undefined ? error : leaseError(error, { text, lease });
  });
  // An acknowledgement looks like any other deletion.
  if (current === undefined && isItemKey(latin1Decode(key, 0, key.length))) {
    io.writeError("the key is a job, which is back in its queue even if it had been completed\n");
  }
  if (lease !== undefined) io.writeError(`the key is attached to lease ${lease} again\n`);
  else if (current?.lease) io.writeError(`the key is detached from lease ${current.lease}\n`);
  await print(answer);
}

/** Writes an earlier value under the key's current lease. Returns the new versionstamp. */
async function revertLeased(
  client: ServerCalls,
  { revertTo, ...write }: {
    readonly key: Uint8Array;
    readonly revertTo: string;
    readonly ifMatch: string;
    readonly ttl: string | undefined;
  },
): Promise<string> {
  const old = await client.send(withQuery(keyPath(write.key), { at: revertTo }));
  const contentType = old.headers.get(storedTypeHeader) ?? old.headers.get("content-type") ?? "";
  const bytes = await old.bytes();
  const versionstamp = await replaceLeased(client, {
    ...write,
    bytes,
    contentType,
    isVerbatim: true,
  });
  if (versionstamp !== undefined) return versionstamp;
  throw new CliError("precondition_failed", "Nothing was written: the key has changed meanwhile");
}

/** Explains why a key cannot be attached again. Other errors are returned as they are. */
function leaseError(
  error: unknown,
  { text, lease }: { readonly text: string; readonly lease: string },
): unknown {
  if (!(error instanceof CliError)) return error;
  const reason = error.code === "lease_not_found"
    ? "which has ended"
    : `and cannot be attached again (${error.message})`;
  if (!/^(lease_|forbidden$|refused$)/.test(error.code)) return error;
  const message = `Cannot undelete ${JSON.stringify(text)}: that version had lease ${lease}, ` +
    `${reason}; use --ttl or --no-ttl to restore it detached`;
  return new CliError(error.code, message, { cause: error });
}

/** Returns the entity tag of a key's value, if it has one, and whether that is a held lock. */
async function currentValue(
  client: ServerCalls,
  key: Uint8Array,
): Promise<
  { readonly tag: string; readonly isLock: boolean; readonly lease?: string } | undefined
> {
  let response = await client.send(keyPath(key), { method: "HEAD", accepted: [404] });
  // Only a value with a TTL can be a lock.
  if (response.headers.has("ankylo-expires-at")) {
    response = await client.send(keyPath(key), { accepted: [404] });
  }
  const { ok, headers } = response;
  // A compressing proxy weakens the tag.
  const tag = ok ? headers.get("etag")?.replace("W/", "") : undefined;
  if (tag === undefined) return undefined;
  const isLock = isLockResult({
    value: await response.text(),
    contentType: headers.get("content-type") ?? "",
    expiresAt: headers.get("ankylo-expires-at"),
  });
  return { tag, isLock, lease: headers.get("ankylo-lease") ?? undefined };
}

/**
 * Returns the last versionstamp at which a deleted key had a value. That of the value itself may lie further
 * back than the server can read.
 */
async function versionBeforeEnd(
  client: ServerCalls,
  key: Uint8Array,
  text: string,
): Promise<string> {
  const request = { key, withValues: false };
  let end: number | undefined;
  for await (const page of historyPages(client, request)) {
    for (const { op, versionstamp } of page.versions) {
      if (op === "set") return end === undefined ? versionstamp : versionstampText(end - 1);
      end = parseVersionstamp(versionstamp);
    }
  }
  throw new CliError(
    "no_value",
    `Cannot undelete ${JSON.stringify(text)}: no earlier value is retained`,
  );
}
