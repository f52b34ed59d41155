/**
 * Finds the leases of etcd that the cluster would refuse, before an import changes anything.
 *
 * @module
 */
import { batchesOf } from "../../../storage/env/mod.ts";
import { leaseIdOfEtcd, leaseLimits, sizeKibOf } from "../../node/definitions.ts";
import { bytesOfText } from "../../node/values.ts";
import { segment } from "../support/api_paths.ts";
import { CliError } from "../support/cli_error.ts";
import { prefixText } from "../support/key_argument.ts";
import type { Links } from "../support/responses.ts";
import type { EtcdPair } from "./etcd_gateway.ts";
import type { SourceCheck } from "./source.ts";

/** What the check reads from etcd. */
interface LeaseSource {
  readonly pages: AsyncIterable<{ readonly pairs: readonly EtcdPair[] }>;
  /** Leases that are copied even without keys. */
  readonly listedIds: readonly string[];
  /** Returns the granted TTL of a lease, or undefined if it has ended. */
  ttlSecondsOf(etcdId: string): Promise<number | undefined>;
}

interface Members {
  keyCount: number;
  keySizeBytes: number;
  valueSizeKib: number;
  isLinked: boolean;
}

const requestCountMax = 16;

/** Reports each such lease as an omission. */
export async function checkLeases(source: LeaseSource, check: SourceCheck): Promise<void> {
  const noMembers = (): Members => ({
    keyCount: 0,
    keySizeBytes: 0,
    valueSizeKib: 0,
    isLinked: false,
  });
  const leases = new Map(source.listedIds.map((etcdId) => [etcdId, noMembers()]));
  let linked: readonly string[] | undefined;
  for await (const { pairs } of source.pages) {
    for (const { key, value = "", lease } of pairs) {
      if (lease === undefined) continue;
      linked ??= await linkedPrefixes(check);
      const name = bytesOfText(check.keyPrefix) + atob(key);
      const members = leases.getOrInsertComputed(lease, noMembers);
      members.keyCount++;
      members.keySizeBytes += name.length;
      members.valueSizeKib += sizeKibOf(atob(value));
      members.isLinked ||= linked.some((prefix) => name.startsWith(prefix));
    }
  }
  for (const group of batchesOf([...leases], requestCountMax)) {
    await Promise.all(group.map(async ([etcdId, members]) => {
      const ttlSeconds = await source.ttlSecondsOf(etcdId);
      if (ttlSeconds === undefined) return;
      const reason = flawOf(members) ?? await conflictOf({ etcdId, ttlSeconds }, check);
      if (reason === undefined) return;
      check.omit("leases", `leases whose keys would get a TTL instead (${reason})`);
    }));
  }
}

function flawOf({ keyCount, keySizeBytes, valueSizeKib, isLinked }: Members): string | undefined {
  if (isLinked) return "they are under a linked prefix";
  const isFull = keyCount > leaseLimits.keyCountMax || keySizeBytes > leaseLimits.keySizeBytesMax ||
    valueSizeKib > leaseLimits.valueSizeKibMax;
  return isFull ? "they exceed the limits of a lease" : undefined;
}

async function conflictOf(
  { etcdId, ttlSeconds }: { readonly etcdId: string; readonly ttlSeconds: number },
  { client }: SourceCheck,
): Promise<string | undefined> {
  try {
    const { ttlMs } = await client.json(`/v1/leases/${segment(leaseIdOfEtcd(BigInt(etcdId)))}`);
    return ttlMs === 1_000 * ttlSeconds ? undefined : "the cluster has their IDs with another TTL";
  } catch (error) {
    if (hasCode(error, "lease_not_found")) return undefined;
    if (hasCode(error, "forbidden")) return "the cluster has their IDs for another token";
    throw error;
  }
}

/** Returns none to a token that may not list links. */
async function linkedPrefixes({ client }: SourceCheck): Promise<readonly string[]> {
  const { links = [] } = await client.json<Partial<Links>>("/v1/admin/links", { accepted: [403] });
  return links.flatMap(({ prefixes }) => prefixes).map(({ prefix, prefixBase64 }) =>
    prefixText(prefix ?? prefixBase64, prefix === undefined)
  );
}

function hasCode(error: unknown, code: string): boolean {
  return error instanceof CliError && error.code === code;
}
