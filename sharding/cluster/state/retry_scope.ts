/**
 * The retry scope: a name for a set of clusters that share their idempotency records.
 *
 * Invariant: a cluster that executes writes in a scope has the record of every request that any cluster has executed
 * in that scope, until the record expires. So a switchover passes the scope on, and any other promotion begins a new
 * one.
 *
 * @module
 */
import { createHash } from "node:crypto";
import type { RetryScope } from "../../shard/model/request_memory.ts";

export type { RetryScope };

interface ScopedNode {
  readonly identity: { readonly clusterId: string };
  readonly machine: { readonly state: { readonly retryScope?: RetryScope } };
}

/** Saves a hash for each write. */
const initialScopes = new WeakMap<ScopedNode["identity"], RetryScope>();

/** Returns the scope in which a cluster executes writes, or last did. */
export function retryScopeOf({ identity, machine: { state } }: ScopedNode): RetryScope {
  let scope = state.retryScope ?? initialScopes.get(identity);
  if (scope === undefined) {
    initialScopes.set(identity, scope = { id: retryScopeId(identity.clusterId, 0) });
  }
  return scope;
}

/** Returns the ID of the scope that a cluster begins at a version. It does not reveal the cluster ID. */
export function retryScopeId(clusterId: string, version: number): string {
  return createHash("sha256").update(`retry scope ${version} of ${clusterId}`).digest("hex").slice(
    0,
    16,
  );
}
