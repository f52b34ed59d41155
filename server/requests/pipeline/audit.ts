/**
 * The audit: decides which requests get a line, and makes it.
 *
 * The line belongs to the node that the client has called. One that passes a request on sends its rank along, and gets
 * the subject back with the answer: only the other node reads the body.
 *
 * Nobody but a holder of all rights may push the trail out. Refusals, and the orders of tenants, take their bytes from
 * an allowance for each tenant and status. Beyond it they are counted, in one line every ten seconds.
 *
 * All allowances also draw on one pool. They shrink and refill more slowly as it empties, so the loud tenants are cut
 * off before it is empty, and a quiet one is still recorded.
 *
 * @module
 */
import { sumBy, type Timer } from "../../../storage/env/mod.ts";
import { type AppConfig, type AppContext, auditLevels } from "../context/context.ts";
import { PassedRequest } from "../forwarding/passed_requests.ts";
import type { Exchange } from "../exchange/exchange.ts";
import type { RouteDescription } from "../exchange/route.ts";
import type { JobSample } from "../../node/mod.ts";
import { SealKeeper } from "../access/audit_keeper.ts";
import { refusals } from "../access/audit_notes.ts";
import { escaped, json, subjectOf } from "./audit_subject.ts";
import { AuditTrail } from "../access/audit_trail.ts";

/** Places in `auditLevels`. A request gets a line if the rank of its route is not above that of the node. */
const ranks = { admin: 1, writes: 2, all: 3, never: 4 } as const;
const floodMs = 10_000;
const dayMs = 86_400_000;
const addressCountMax = 8;
/** Smaller floods of the same interval share a line. */
const namedFloodCountMax = 8;
/** The size of the pool, in allowances. */
const poolAllowanceCount = 32;

/** Returns the lowest rank at which all requests of a route get a line. */
export function rankOf({ traits }: RouteDescription): number {
  return ranks[traits.auditLevel];
}

interface Bucket {
  usedBytes: number;
  atMs: number;
}

interface Allowance extends Bucket {
  readonly tenant: string | null;
  readonly status: number;
  /** Requests beyond it that no line tells of yet. */
  count: number;
  readonly addresses: Set<string>;
}

/** A request that has ended. */
interface Ended {
  readonly route: RouteDescription;
  readonly exchange: Exchange;
  /** That of its route. */
  readonly rank: number;
  readonly status: number;
  readonly address?: string;
}

/** Selects the requests of a thread that may need an audit record. */
export class AuditFilter {
  /** The place of the node's level in `auditLevels`. */
  readonly rank: number;
  readonly #record: (ended: Ended) => void;

  constructor(level: AppConfig["auditLevel"], record: (ended: Ended) => void) {
    this.rank = auditLevels.indexOf(level);
    this.#record = record;
  }

  /** Looks at a new request. At its end the runtime takes much longer to tell its address. */
  began(route: RouteDescription, exchange: Exchange): void {
    const { auditRank } = exchange;
    if (auditRank > ranks.admin && rankOf(route) <= auditRank) {
      exchange.clientAddress();
    }
  }

  /** Looks at a request that may need a line, before its answer leaves. */
  saw(ended: Ended): void {
    const { exchange, rank, status } = ended;
    const { auditRank, lateStatus } = exchange;
    if (auditRank === 0) return;
    if (lateStatus !== undefined) {
      exchange.lateStatus = undefined;
      const address = exchange.clientAddress();
      return void lateStatus.then((status) => this.saw({ ...ended, status, address }));
    }
    const isRefused = refusals.has(status);
    if (rank > auditRank && !isRefused && !exchange.isPartlyRefused) return;
    this.#record(ended);
  }
}

/** The audit of one node. */
export class Audit extends AuditFilter {
  readonly #context: AppContext;
  readonly #trail: AuditTrail | undefined;
  readonly #keeper: SealKeeper | undefined;
  readonly #allowances = new Map<string, Allowance>();
  /** The number of allowances after the last sweep. */
  #keptCount = 0;
  readonly #allowanceBytesMax: number;
  readonly #pool: Bucket = { usedBytes: 0, atMs: -Infinity };
  #floodTimer: Timer | undefined;
  /** The beginning of the last line. Under load the next one has the same. */
  #head = { ms: 0, time: "", id: "", address: "", route: {}, text: "" };
  /** The part of the last line between its subject and its request id. */
  #tail = { status: 0, text: "" };

  constructor(context: AppContext) {
    super(
      context.trailPlace === undefined ? "off" : context.config.auditLevel,
      (ended) => this.#write(ended),
    );
    const { trailPlace: place, clock, logger, config } = context;
    const { auditLevel, auditSizeBytesMax: sizeBytesMax } = config;
    this.#context = context;
    this.#allowanceBytesMax = sizeBytesMax / 256;
    if (place === undefined || auditLevel === "off") return;
    const onSeal = (isFirstOfFile: boolean) => this.#keeper?.sealed(isFirstOfFile);
    this.#trail = new AuditTrail({ ...place, clock, logger, sizeBytesMax, onSeal });
    this.#keeper = new SealKeeper(context, { place, trail: this.#trail });
  }

  /** Returns the background jobs of the audit. */
  jobs(): JobSample[] {
    return [
      ["audit_log", this.#trail?.job],
      ["audit_seal", this.#keeper?.job],
      ["audit_integrity", this.#keeper?.integrity],
    ];
  }

  get counts(): AuditTrail["counts"] {
    return this.#trail?.counts ?? { lineCount: 0, lostCount: 0 };
  }

  #write(ended: Ended): void {
    const { route, exchange, rank, status } = ended;
    const { request, auditRank } = exchange;
    const isRefused = refusals.has(status);
    const isOrder = rank === ranks.admin;
    // A flood must cost little.
    let allowance = isRefused || (isOrder && !exchange.caller.rights.isAll)
      ? this.#allowanceOf(exchange, status)
      : undefined;
    const isPassed = request instanceof PassedRequest;
    if (!isPassed && this.#isFlood(allowance, ended)) return;
    const subject = exchange.subject ?? subjectOf(route, exchange, { status, isOrder });
    if (isPassed) return void (request.subject = subject);
    const needed = subject.isRead === true ? ranks.all : rank;
    if (needed > auditRank && !isRefused) {
      if (subject.refusal === undefined) return;
      allowance = this.#allowanceOf(exchange, subject.refusal);
      if (this.#isFlood(allowance, ended)) return;
    }
    // The last room on a disk is for deletes and VACUUM.
    const isShort = needed === ranks.all && this.#context.node.shortage !== undefined;
    if (isShort && allowance === undefined) return this.#trail?.lose();
    const line = this.#lineOf(ended, subject.fields);
    if (allowance !== undefined) {
      allowance.usedBytes += line.length;
      this.#pool.usedBytes += line.length;
    }
    this.#trail?.add(line);
  }

  /** Seals the trail, and gives the seal to the cluster. Never rejects. */
  async close(): Promise<void> {
    this.#tellFloods();
    await this.#trail?.close();
    await this.#keeper?.close();
  }

  #lineOf(
    { route, exchange, status, address = exchange.clientAddress() }: Ended,
    fields: string,
  ): string {
    const ms = Math.floor(this.#context.clock.wallMicros() / 1_000);
    const { caller: { id, jwt }, requestId } = exchange;
    const head = this.#head;
    if (ms !== head.ms) [head.time, head.text] = [new Date(ms).toISOString(), ""];
    if (head.text === "" || id !== head.id || address !== head.address || route !== head.route) {
      const from = `"token":${json(id || null)},"address":${json(address || null)}`;
      // `join` makes one flat text, which is copied at once.
      const text = [`{"time":"${head.time}"`, from, `"operation":"${route.operation}"`].join();
      this.#head = { ms, time: head.time, id, address, route, text };
    }
    if (status !== this.#tail.status) {
      this.#tail = { status, text: ["", `"status":${status}`, `"requestId":"`].join() };
    }
    if (jwt !== undefined) {
      fields = `,"issuer":${json(jwt.issuer)},"subject":${json(jwt.subject)}${fields}`;
    }
    // A line costs by the number of its parts, not by its bytes.
    return `${this.#head.text}${fields}${this.#tail.text}${escaped(requestId)}"}\n`;
  }

  #allowanceOf({ caller: { tenant } }: Exchange, status: number): Allowance {
    const atMs = this.#context.clock.monotonicMs();
    const name = `${status} ${tenant}`;
    let found = this.#allowances.get(name);
    if (found === undefined) {
      if (this.#allowances.size >= 2 * this.#keptCount) this.#forgetIdleTenants(atMs);
      const rest = { usedBytes: 0, count: 0, addresses: new Set<string>() };
      this.#allowances.set(name, found = { tenant: tenant || null, status, atMs, ...rest });
    }
    refill(this.#pool, poolAllowanceCount * this.#allowanceBytesMax, atMs);
    refill(found, this.#allowanceBytes, atMs);
    return found;
  }

  /** The current size of an allowance, and what it gains in a day. */
  get #allowanceBytes(): number {
    return Math.max(0, this.#allowanceBytesMax - this.#pool.usedBytes / poolAllowanceCount);
  }

  #forgetIdleTenants(nowMs: number): void {
    for (const [name, { atMs }] of this.#allowances) {
      if (nowMs - atMs > dayMs) this.#allowances.delete(name);
    }
    this.#keptCount = this.#allowances.size;
  }

  /** Counts a request if its allowance is used up. */
  #isFlood(allowance: Allowance | undefined, { exchange, address }: Ended): boolean {
    if (allowance === undefined || allowance.usedBytes < this.#allowanceBytes) return false;
    const { addresses } = allowance;
    allowance.count++;
    if (addresses.size < addressCountMax) addresses.add(address ?? exchange.clientAddress());
    this.#floodTimer ??= this.#context.clock.setTimer(floodMs, () => this.#tellFloods());
    return true;
  }

  #tellFloods(): void {
    this.#floodTimer?.cancel();
    this.#floodTimer = undefined;
    const floods = [...this.#allowances.values().filter(({ count }) => count > 0)]
      .sort((left, right) => right.count - left.count);
    for (const { tenant, status, count, addresses } of floods.slice(0, namedFloodCountMax)) {
      const told = { tenant, status, count, addresses: [...addresses] };
      this.#trail?.add(this.#trail.event("flood", told));
    }
    const others = floods.slice(namedFloodCountMax);
    if (others.length > 0) {
      const tenantCount = new Set(others.map(({ tenant }) => tenant)).size;
      const told = { tenantCount, count: sumBy(others, ({ count }) => count) };
      this.#trail?.add(this.#trail.event("flood", told));
    }
    for (const allowance of floods) {
      allowance.count = 0;
      allowance.addresses.clear();
    }
  }
}

/** A bucket gains its size in a day. */
function refill(bucket: Bucket, sizeBytes: number, atMs: number): void {
  const gainedBytes = (atMs - bucket.atMs) / dayMs * sizeBytes;
  bucket.usedBytes = Math.max(0, bucket.usedBytes - gainedBytes);
  bucket.atMs = atMs;
}

/** Returns all that `saw` needs of a request, as plain data for the main thread. */
export function plainOf(
  { route, exchange, rank, status, address = exchange.clientAddress() }: Ended,
): object {
  const { auditRank, isPartlyRefused, requestId, caller: { id, tenant, rights, jwt } } = exchange;
  const subject = subjectOf(route, exchange, { status, isOrder: rank === ranks.admin });
  const caller = { id, tenant, jwt, rights: { isAll: rights.isAll } };
  const told = { auditRank, isPartlyRefused, requestId, subject, caller };
  return { route: { operation: route.operation }, exchange: told, rank, status, address };
}
