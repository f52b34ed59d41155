/**
 * Builds the pools of the memory plan for one thread.
 *
 * @module
 */
import { MemoryPool, type PoolOptions } from "../../../storage/env/mod.ts";
import type { MemoryGuard } from "../admission/memory_guard.ts";
import {
  guaranteedBytes,
  pooledBytes,
  type PoolName,
  poolNames,
} from "../../config/memory_plan.ts";
import type { WorkerContext } from "../context/context.ts";

export type MemoryPools = Readonly<Record<PoolName, MemoryPool>>;

/** The pools whose policy differs from fair shares among tenants. */
const policies: Partial<Record<PoolName, Partial<PoolOptions>>> = {
  // A tenant's reads may be waiting for a shard without a leader.
  work: { overdraft: { ratio: 1.5, afterMs: 1_000 } },
  // These two wait for clients. The owners of the second are connections.
  responses: { overdraft: { ratio: 4, afterMs: 0 } },
  http2_responses: {
    overdraft: { ratio: Infinity, afterMs: 0 },
    isShared: () => true,
    // It counts the bytes of `responses` again, and for as long as a stalled connection is open.
    spareBytes: () => Infinity,
  },
  // A tenant's stalled streams must not stop those of another.
  stream_chunks: { overdraft: { ratio: 1.25, afterMs: 0 }, spareBytes: () => Infinity },
  etcd_deleted_keys: { isShared: () => false },
};

/** The pools that follow the resident size, each with the part of its planned size that it has in any case. */
const residentPools: Partial<Record<PoolName, number>> = { open: 1 / 8, stream_chunks: 1 };

/** The pools of requests. The remaining ones serve etcd's streams, which cannot wait, and which most nodes do not have. */
const requestPools: ReadonlySet<PoolName> = new Set(
  ["uploads", "work", "queries", "responses", "http2_responses"],
);

/** Returns pools that follow the current plan. @param isShared Tells whether there are several tenants. */
export function memoryPools(
  { clock, config, commons }: Pick<WorkerContext, "clock" | "config" | "commons">,
  current: Pick<MemoryGuard, "plan" | "projectedBytes">,
  isShared: () => boolean,
): MemoryPools {
  const configuredBytes: Partial<Record<PoolName, number>> = {
    uploads: config.bodySizeBytesInFlightMax,
    work: config.workSizeBytesInFlightMax,
    queries: config.querySizeBytesInFlightMax,
    responses: config.answerSizeBytesInFlightMax,
  };
  const workerCount = commons?.frontCount ?? 0;
  // A guarantee that was lent could be claimed a second time.
  const claimedBytes = (name: PoolName): number =>
    Math.max(
      pools[name].usedBytes,
      requestPools.has(name) ? guaranteedBytes(current.plan, name) : 0,
    );
  const capacityOf = (name: PoolName): number => {
    const { plan } = current;
    const assuredRatio = residentPools[name];
    if (assuredRatio !== undefined) {
      const chargedBytes = pools.open.usedBytes + pools.stream_chunks.usedBytes;
      // Streams that are open can still send when no more may open.
      const residentBytesMax = name === "open" ? plan.resident.open : plan.resident.displace;
      const leftBytes = residentBytesMax -
        current.projectedBytes(clock.monotonicMs(), chargedBytes);
      const assuredBytes = assuredRatio * plan.poolBytesMax[name];
      return Math.floor(Math.max(assuredBytes, pools[name].usedBytes + leftBytes));
    }
    let freeBytes = requestPools.has(name) ? pooledBytes(plan, workerCount) : plan.parts.pools;
    for (const other of poolNames) {
      if (other === name) continue;
      if (requestPools.has(name)) {
        freeBytes -= claimedBytes(other);
      } else if (!(other in residentPools)) {
        // Work soon returns what it has borrowed, so that is no reason to refuse a stream.
        freeBytes -= other === "work" ? guaranteedBytes(plan, other) : pools[other].usedBytes;
      }
    }
    const bytesMax = Math.min(plan.poolBytesMax[name], configuredBytes[name] ?? Infinity);
    return Math.floor(Math.min(bytesMax, Math.max(guaranteedBytes(plan, name), freeBytes)));
  };
  const spareBytes = (): number =>
    poolNames.reduce(
      (left, name) => name === "http2_responses" ? left : left - claimedBytes(name),
      current.plan.parts.pools + current.plan.parts.headroom,
    );
  const pools = Object.fromEntries(poolNames.map((name) => {
    const options = { clock, isShared, spareBytes, threads: commons, ...policies[name] };
    return [name, new MemoryPool({ ...options, capacityBytes: () => capacityOf(name) })];
  })) as MemoryPools;
  return pools;
}
