/**
 * Replaces the value of a key that is attached to a lease, which a plain `PUT` would detach.
 *
 * @module
 */
import { verbatimPreference } from "../../formats/preferences.ts";
import { CliError } from "../support/cli_error.ts";
import type { ServerCalls } from "../support/server_calls.ts";

interface Replacement {
  readonly key: Uint8Array;
  readonly bytes: Uint8Array;
  readonly contentType: string;
  /** The ETag of the value to replace. */
  readonly ifMatch: string;
  /** Left out, the expiry stays. */
  readonly ttl: string | undefined;
  /** Set if the value is an old one. */
  readonly isVerbatim?: boolean;
}

/** Returns the new versionstamp; undefined if the key has changed. The lease may belong to another token. */
export async function replaceLeased(
  client: ServerCalls,
  { key, bytes, contentType, ifMatch, ttl, isVerbatim }: Replacement,
): Promise<string | undefined> {
  const keyBase64 = key.toBase64();
  const checks = [{ keyBase64, versionstamp: ifMatch.replaceAll('"', "") }];
  const mutations = [
    { op: "set", keyBase64, valueBase64: bytes.toBase64(), contentType, keepTtl: true },
    ...ttl === undefined ? [] : [{ op: "touch", keyBase64, ttl }],
  ];
  const headers = isVerbatim ? { prefer: verbatimPreference } : undefined;
  const request = {
    method: "POST",
    headers,
    json: { checks, mutations },
    accepted: [409],
  } as const;
  const { ok, code, detail, versionstamp } = await client.json("/v1/txn", request);
  if (ok === true) return String(versionstamp);
  if (code === "check_failed") return undefined;
  throw new CliError(String(code), String(detail));
}
