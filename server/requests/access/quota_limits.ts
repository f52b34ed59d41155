/**
 * Refuses the writes that add to a prefix whose quota is exceeded.
 *
 * @module
 */
import {
  clientPolicyOf,
  type Command,
  instanceCountMax,
  prefixRange,
  type Quota,
  retainedFactor,
  rewriteKindOf,
  withPrefixOf,
} from "../../node/mod.ts";
import { formatSize } from "../../config/values.ts";
import { RequestError } from "../../formats/errors.ts";
import { keyShown, prefixDetails } from "../../formats/keys.ts";
import type { Rights } from "./rights.ts";

/** The limit of a prefix, and its usage at the last measurement. */
export interface QuotaUse {
  readonly prefix: string;
  readonly sizeBytesMax: number;
  /** The pattern that the limit comes from. */
  readonly pattern?: string;
  readonly liveBytes: number;
  readonly retainedBytes: number;
  /** The lowest usage since the quota was found exceeded, which bounds the backlog of its queues. */
  readonly backlogBytes?: number;
}

/** The quotas as they apply to one caller. */
export interface CallerQuotas {
  /** Returns the error for a command that adds to a full prefix. Undefined while none is full. */
  readonly refusalOf: ((command: Command) => RequestError | undefined) | undefined;
  /** Returns a promise if the usage under some writes is not known yet, as after a start. It never rejects. */
  whenKnown(keys: () => readonly string[], deadlineMs: number): Promise<void> | undefined;
}

/** Each move of an item writes its value again. Workers get space to drain any backlog, but not to fill the disk. */
const moveFactor = 4;
const moveSizeBytes = 67_108_864;
/** Renewals continue beyond that, even if moves have overshot their limit between two measurements. */
const renewalSizeBytes = 1_073_741_824;

/** Returns the larger of the two parts of a usage, each relative to its limit. */
export function usedRatioOf({ liveBytes, retainedBytes, sizeBytesMax }: QuotaUse): number {
  return Math.max(liveBytes, retainedBytes / retainedFactor) / Math.max(1, sizeBytesMax);
}

/** Returns whether writes under the prefix are refused. */
export function isExceeded({ liveBytes, retainedBytes, sizeBytesMax }: QuotaUse): boolean {
  return liveBytes > sizeBytesMax || retainedBytes > retainedFactor * sizeBytesMax;
}

/** Enforces quotas in one thread. */
export class QuotaLimits {
  /** The exceeded quotas, in the order of their prefixes. An HTTP worker has them from the main thread. */
  exceeded: readonly QuotaUse[] = [];

  /** Returns the pattern that limits a key, if its instance cannot be tracked. Undefined while all can. */
  crowdedOver: ((key: string) => Quota | undefined) | undefined;

  /** Returns the view of one request. */
  forCaller(rights: Rights): CallerQuotas {
    return new CallerView(this, rights);
  }

  /** See {@linkcode CallerQuotas}. HTTP workers serve writes only once all usage is known. */
  whenKnown(_keys: () => readonly string[], _deadlineMs: number): Promise<void> | undefined {
    return undefined;
  }
}

class CallerView implements CallerQuotas {
  readonly #limits: QuotaLimits;
  readonly #rights: Rights;

  constructor(limits: QuotaLimits, rights: Rights) {
    this.#limits = limits;
    this.#rights = rights;
  }

  get refusalOf(): CallerQuotas["refusalOf"] {
    const { exceeded, crowdedOver } = this.#limits;
    return exceeded.length === 0 && crowdedOver === undefined ? undefined : (command) => {
      for (const key of clientPolicyOf(command).quotaKeys(command)) {
        const use = withPrefixOf(exceeded, key).findLast((one) => !admits(one, command));
        if (use) return refusal(use, this.#rights.covers("read", prefixRange(use.prefix)));
        const pattern = crowdedOver?.(key);
        if (pattern && rewriteKindOf(command) === undefined) {
          return crowdedRefusals.getOrInsertComputed(pattern, newCrowdedRefusal);
        }
      }
      return undefined;
    };
  }

  whenKnown(keys: () => readonly string[], deadlineMs: number): Promise<void> | undefined {
    return this.#limits.whenKnown(keys, deadlineMs);
  }
}

function admits({ liveBytes, retainedBytes, backlogBytes }: QuotaUse, command: Command): boolean {
  const kind = rewriteKindOf(command);
  if (kind === undefined) return false;
  const usedBytes = liveBytes + retainedBytes;
  const moveBytesMax = moveFactor * (backlogBytes ?? usedBytes) + moveSizeBytes;
  return usedBytes <= moveBytesMax + (kind === "renewal" ? renewalSizeBytes : 0);
}

/** A batch recognizes a refusal by its identity. The second error of a pair shows the usage. */
const refusals = new WeakMap<QuotaUse, (RequestError | undefined)[]>();

const crowdedRefusals = new WeakMap<Quota, RequestError>();

function newCrowdedRefusal({ prefix, sizeBytesMax: limit }: Quota): RequestError {
  const message = `Cannot write: the quota on ${keyShown(prefix)} has too many instances near ` +
    `their limits, and a shard tracks only ${instanceCountMax}; raise that quota, or add shards`;
  const details = { ...prefixDetails(prefix), limit, reason: "too_many_instances" };
  return new RequestError("quota_exceeded", message, details);
}

/** @param showsUsage False if the caller cannot read all keys under the prefix. */
function refusal(use: QuotaUse, showsUsage: boolean): RequestError {
  const pair = refusals.getOrInsertComputed(use, () => []);
  return pair[Number(showsUsage)] ??= newRefusal(use, showsUsage);
}

function newRefusal(use: QuotaUse, showsUsage: boolean): RequestError {
  const { prefix, sizeBytesMax: limit, liveBytes: live, retainedBytes: retained } = use;
  const start = `Cannot write: the prefix ${keyShown(prefix)} exceeds its quota of ` +
    formatSize(limit);
  const details = { ...prefixDetails(prefix), limit };
  if (!showsUsage) return new RequestError("quota_exceeded", start, details);
  const advice = live > limit
    ? "delete keys, or raise the quota"
    : `old versions may take ${retainedFactor} times the quota, so deleting keys does not help: ` +
      "wait until their retention ends, shorten it, or raise the quota";
  const message = `${start} (${live} bytes live, ${retained} in old versions); ${advice}`;
  return new RequestError("quota_exceeded", message, { ...details, live, retained });
}
