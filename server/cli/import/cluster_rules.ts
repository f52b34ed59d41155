/**
 * Reads the limits and rules by which a cluster refuses the writes of an import. What cannot be read, as by a token
 * without the permission, is left to the cluster.
 *
 * @module
 */
import { instanceOf, parsePattern } from "../../node/definitions.ts";
import { CliError } from "../support/cli_error.ts";
import { keyBytes, type Prefixed, prefixText } from "../support/key_argument.ts";
import { readQuotas } from "../support/quota_pages.ts";
import type { Indexes, Links, Policies, Token, Upgrade } from "../support/responses.ts";
import type { ServerCalls } from "../support/server_calls.ts";
import { keyLabel } from "./changes.ts";

/** Keys and prefixes have one character per byte. */
export interface ClusterRules {
  readonly valueSizeBytesMax: number | undefined;
  /** The indexes that refuse JSON as text, if they have a named field. */
  readonly indexes: readonly { readonly fields: string; covers(key: string): boolean }[];
  /** Returns why a key can be neither written nor deleted. */
  whyReadOnly(key: string): string | undefined;
  /** Returns why a key can get no new value. */
  whyFull(key: string): string | undefined;
}

const timeoutMs = 10_000;

/** See the module. */
export async function readRules(client: ServerCalls): Promise<ClusterRules> {
  const request = { signal: AbortSignal.timeout(timeoutMs) };
  const [metrics, token, full = []] = await Promise.all([
    ifReadable(client.send("/metrics", request).then((response) => response.text())),
    ifReadable(client.json<Partial<Token>>("/v1/token", request)),
    ifReadable(readFullPrefixes(client, request)),
  ]);
  const limit = /^ankylo_value_size_bytes_max (\d+)$/m.exec(metrics ?? "")?.[1];
  const writable = token?.rights?.filter(({ can }) => can !== "read").map(prefixOf) ?? [""];
  const isAdmin = token?.rights?.some((right) => right.can === "admin" && prefixOf(right) === "");
  const [indexes, homeOf] = isAdmin
    ? await Promise.all([
      ifReadable(readIndexes(client, request)),
      ifReadable(readHomes(client, request)),
    ])
    : [];
  return {
    valueSizeBytesMax: limit === undefined ? undefined : Number(limit),
    indexes: indexes ?? [],
    whyReadOnly(key) {
      if (!writable.some((prefix) => key.startsWith(prefix))) {
        return "forbidden: the access token needs write permission on the key";
      }
      const home = homeOf?.(key);
      return home && `not_home: the key's home is ${home}`;
    },
    whyFull(key) {
      const found = full.find((prefix) => key.startsWith(prefix));
      return found === undefined
        ? undefined
        : `quota_exceeded: the prefix "${keyLabel(found)}" exceeds its quota`;
    },
  };
}

async function readFullPrefixes(
  client: ServerCalls,
  request: { readonly signal: AbortSignal },
): Promise<string[]> {
  const quotas = [...(await readQuotas(client, request)).quotas];
  for (const pattern of quotas.filter(({ kind, exceeded }) => kind === "pattern" && exceeded)) {
    const prefix = keyBytes(pattern.prefix ?? pattern.prefixBase64 ?? "", !pattern.prefix);
    quotas.push(...(await readQuotas(client, { ...request, prefix })).quotas);
  }
  return quotas.filter(({ kind, exceeded }) => kind !== "pattern" && exceeded).map(prefixOf);
}

async function readIndexes(
  client: ServerCalls,
  request: { readonly signal: AbortSignal },
): Promise<ClusterRules["indexes"]> {
  const { indexes = [] } = await client.json<Partial<Indexes>>("/v1/admin/indexes", request);
  if (indexes.length === 0) return [];
  const { protocol } = await client.json<Upgrade>("/v1/admin/upgrade", request);
  return indexes.filter(({ state }) => protocol >= 20 && state !== "failed")
    .map((index) => {
      const prefix = prefixOf(index);
      const pattern = index.pattern ? parsePattern(prefix) : undefined;
      const covers = (key: string): boolean =>
        pattern === undefined ? key.startsWith(prefix) : instanceOf(pattern, key) !== undefined;
      return { fields: index.fields, covers };
    });
}

/** Returns a function that names the home of a key, if that is another cluster. */
async function readHomes(
  client: ServerCalls,
  request: { readonly signal: AbortSignal },
): Promise<((key: string) => string | undefined) | undefined> {
  const { policies = [] } = await client.json<Partial<Policies>>("/v1/admin/conflicts", request);
  if (policies.every(({ home }) => home === undefined)) return undefined;
  const { name, links } = await client.json<Links>("/v1/admin/links", request);
  const linked = links.flatMap(({ prefixes }) => prefixes).map(prefixOf);
  const longestFirst = policies.map((policy) => ({ prefix: prefixOf(policy), home: policy.home }))
    .sort((one, other) => other.prefix.length - one.prefix.length);
  return (key) => {
    const home = longestFirst.find(({ prefix }) => key.startsWith(prefix))?.home;
    return home !== name && linked.some((prefix) => key.startsWith(prefix)) ? home : undefined;
  };
}

function prefixOf({ prefix, prefixBase64 }: Prefixed): string {
  return prefixText(prefix ?? prefixBase64, prefix === undefined);
}

/** A preview must also work before the cluster exists, and an import reports a failure at its first write. */
async function ifReadable<Value>(reading: Promise<Value>): Promise<Value | undefined> {
  try {
    return await reading;
  } catch (error) {
    if (error instanceof CliError || error instanceof DOMException) return undefined;
    throw error;
  }
}
