/**
 * Quotas: the bytes that their prefixes take, and the refusal of writes beyond them.
 *
 * Each node with data asks all nodes every 10 s, and at once when the quotas change. The leader of a shard answers for
 * it. A shard without an answer keeps its last figures. Without quotas nothing runs.
 *
 * @module
 */
import {
  clientPolicyOf,
  type Command,
  hashCount,
  type Quota,
  rewriteKindOf,
  type ShardBytes,
} from "../../node/mod.ts";
import type { Timer } from "../../../storage/env/mod.ts";
import { formatSize } from "../../config/values.ts";
import type { AppContext } from "../context/context.ts";
import { RequestError } from "../../formats/errors.ts";
import { NodeQuestion } from "../context/node_question.ts";
import { keyShown, prefixDetails } from "../../formats/keys.ts";

/** A quota, and the bytes that its prefix took at the last look. */
export interface QuotaUse extends Quota {
  readonly usedBytes: number;
  readonly isExceeded: boolean;
  /** The lowest usage since the quota was found exceeded, which bounds the backlog of its queues. */
  readonly backlogBytes?: number;
}

/** The last answer for one shard. */
interface Figures extends Pick<ShardBytes, "start" | "end"> {
  readonly byPrefix: ReadonlyMap<string, number>;
}

const everyMs = 10_000;
/** Time between two looks while some shard has not answered for a quota yet, as after a start. */
const soonMs = 1_000;
const askMsMax = 2_000;
/** Each move of an item writes its value again. Workers get space to drain any backlog, but not to fill the disk. */
const moveFactor = 4;
const moveSizeBytes = 67_108_864;
/** Renewals continue beyond that, even if moves have overshot their limit between two measurements. */
const renewalSizeBytes = 1_073_741_824;
/** Usage from which etcd's history is released, early enough for VACUUM to prevent refusals. */
const nearlyFullRatio = 0.9;

/** Enforces quotas in one thread. */
export class QuotaLimits {
  /** Returns the error for a command that adds to a full prefix. Undefined while none is full. */
  refusalOf: ((command: Command) => RequestError | undefined) | undefined;
  /** In the order of their prefixes. */
  uses: readonly QuotaUse[] = [];

  /** Refuses writes by these figures. A front has them from the main thread. */
  take(uses: readonly QuotaUse[]): void {
    this.uses = uses;
    this.refusalOf = refusalUnder(this.uses.filter(({ isExceeded }) => isExceeded));
  }
}

/** The quotas, as one node measures them. */
export class Quotas extends QuotaLimits {
  /** Called when `uses` has changed. */
  onUses: (() => void) | undefined;
  /** Resolves once the look that has begun last is over. */
  looked: Promise<void> = Promise.resolve();
  readonly #context: AppContext;
  readonly #question: NodeQuestion<readonly string[], readonly ShardBytes[]>;
  #quotas: readonly Quota[] = [];
  #shards: readonly Figures[] = [];
  #timer: Timer | undefined;
  #isLooking = false;

  constructor(context: AppContext) {
    super();
    const { cluster, node, closing } = context;
    this.#context = context;
    this.#question = new NodeQuestion(context, {
      kind: "prefix_bytes",
      answer: (prefixes) => node.prefixBytes(prefixes),
    });
    // The others pass all writes on.
    if (!cluster.holdsData) return;
    closing.addEventListener("abort", () => this.#timer?.cancel(), { once: true });
    cluster.onAccess(() => this.#follow());
    this.#follow();
  }

  /** Returns the figures for `/metrics`. Everybody may see those, so they name no prefix. */
  statistics(): object {
    const ratios = this.uses.map((use) => use.usedBytes / Math.max(1, use.sizeBytesMax));
    return {
      quotas: this.uses.length,
      quotasExceeded: this.uses.filter(({ isExceeded }) => isExceeded).length,
      quotaUsedRatioMax: Math.max(0, ...ratios),
    };
  }

  #follow(): void {
    const { quotas } = this.#context.cluster.access;
    if (quotas === this.#quotas || quotas.length + this.#quotas.length === 0) return;
    this.#quotas = quotas;
    this.#judge();
    this.#look();
  }

  #look(): void {
    this.#timer?.cancel();
    if (this.#isLooking) return;
    this.#isLooking = true;
    this.looked = this.#measure().catch(this.#context.onFatal);
  }

  async #measure(): Promise<void> {
    const { clock, closing } = this.#context;
    // The caller may be inside the apply loop.
    await Promise.resolve();
    const startMs = clock.monotonicMs();
    let asked: readonly Quota[] | undefined;
    while (asked !== this.#quotas && this.#quotas.length > 0 && !closing.aborted) {
      asked = this.#quotas;
      const prefixes = asked.map(({ prefix }) => prefix);
      const told = await this.#question.ask(prefixes, clock.monotonicMs() + askMsMax);
      for (const { start, end, sizesBytes } of [...told.values()].flat()) {
        const byPrefix = new Map(prefixes.map((prefix, place) => [prefix, sizesBytes[place]]));
        // After a split or a merge it takes the place of others.
        const others = this.#shards.filter((other) => other.end <= start || end <= other.start);
        this.#shards = [...others, { start, end, byPrefix }];
      }
      this.#judge();
    }
    this.#isLooking = false;
    if (this.#quotas.length === 0) this.#shards = [];
    if (this.#quotas.length === 0 || closing.aborted) return;
    const knownCount = this.#shards
      .filter(({ byPrefix }) => this.#quotas.every(({ prefix }) => byPrefix.has(prefix)))
      .reduce((sum, { start, end }) => sum + end - start, 0);
    const leftMs = knownCount < hashCount ? 0 : startMs + everyMs - clock.monotonicMs();
    this.#timer = clock.setTimer(Math.max(soonMs, leftMs), () => this.#look());
  }

  #judge(): void {
    const earlier = new Map(
      this.uses.filter(isNearlyFull).map((use) => [use.prefix, use.usedBytes]),
    );
    const backlogs = new Map(this.uses.map(({ prefix, backlogBytes }) => [prefix, backlogBytes]));
    this.take(this.#quotas.map((quota) => {
      const known = this.#shards.filter(({ byPrefix }) => byPrefix.has(quota.prefix));
      const usedBytes = known
        .reduce((sum, { byPrefix }) => sum + (byPrefix.get(quota.prefix) ?? 0), 0);
      const isExceeded = usedBytes > quota.sizeBytesMax;
      const isComplete = known.reduce((sum, { start, end }) => sum + end - start, 0) === hashCount;
      const before = backlogs.get(quota.prefix);
      // A partial measurement would understate the backlog.
      const lowestBytes = isComplete ? Math.min(usedBytes, before ?? Infinity) : before;
      return {
        ...quota,
        usedBytes,
        isExceeded,
        backlogBytes: isExceeded ? lowestBytes : undefined,
      };
    }));
    // A full prefix that nobody writes gains nothing from further releases.
    if (this.uses.some((use) => isNearlyFull(use) && use.usedBytes !== earlier.get(use.prefix))) {
      this.#context.node.releaseHistory?.();
    }
    this.onUses?.();
  }
}

function isNearlyFull({ usedBytes, sizeBytesMax }: QuotaUse): boolean {
  return usedBytes > nearlyFullRatio * sizeBytesMax;
}

function refusalUnder(uses: readonly QuotaUse[]): Quotas["refusalOf"] {
  const full = uses.map((use) => {
    const { prefix, usedBytes, backlogBytes = usedBytes } = use;
    const moveBytesMax = moveFactor * backlogBytes + moveSizeBytes;
    const admits = {
      move: usedBytes <= moveBytesMax,
      renewal: usedBytes <= moveBytesMax + renewalSizeBytes,
    };
    return { prefix, admits, error: exceeded(use) };
  });
  return full.length === 0 ? undefined : (command) => {
    const keys = clientPolicyOf(command).quotaKeys(command);
    const kind = rewriteKindOf(command);
    return full.find(({ prefix, admits }) =>
      (kind === undefined || !admits[kind]) && keys.some((key) => key.startsWith(prefix))
    )?.error;
  };
}

function exceeded({ prefix, sizeBytesMax: limit }: Quota): RequestError {
  const message = `Cannot write: the prefix ${keyShown(prefix)} exceeds its quota of ` +
    `${formatSize(limit)}; deletes free space only after the retention period, once ` +
    "VACUUM has run";
  return new RequestError("quota_exceeded", message, { ...prefixDetails(prefix), limit });
}
