/**
 * Writes the plan of an undo, in transactions that never overwrite a write which the plan does not know.
 *
 * A key that exists is guarded by its versionstamp. An absent one may have been created and deleted again, which only a
 * range check notices. A transaction that is refused as a whole is halved until the cause is found, between the original
 * commits where possible, so that those are reverted atomically.
 *
 * @module
 */
import type { ItemRole } from "../../node/mod.ts";
import { isItemKey } from "../../queues/formats/queue_item.ts";
import { transactionCheckCountMax, ttlMsMin } from "../../formats/limits.ts";
import { rolePreference, verbatimPreference } from "../../formats/preferences.ts";
import { roleInType, withoutRoleType } from "../../queues/formats/role_type.ts";
import { versionstampText } from "../../formats/times.ts";
import { remainingTtl } from "../import/import_line.ts";
import { bulkTimeout } from "../support/bulk_timeout.ts";
import { CliError } from "../support/cli_error.ts";
import { prefixText } from "../support/key_argument.ts";
import type { UndoContext } from "./context.ts";
import { liveAt, type Outcome } from "./key_replay.ts";
import type { PlannedKey } from "./ledger.ts";
import type { UndoPlan } from "./plan.ts";
import { isVacuumed, versionOf, writesPage } from "./retained_history.ts";

type Step = readonly PlannedKey[];

/** The fields of a refusal that are used here. */
interface Refusal {
  readonly failedChecks?: readonly number[];
  readonly key?: string;
  readonly keyBase64?: string;
}

interface Pass {
  /** Leaves a step pending if a key outside it has yet to give up a unique value. */
  readonly mayPostpone?: boolean;
}

const rangeCheckCountMax = 100;
const stepCountMax = transactionCheckCountMax - rangeCheckCountMax;
const stepLengthMax = 2 * 1_048_576;
const pauseMsMax = 1_000;
/** The errors that single keys or the size of a step can cause. Any other ends the undo. */
const refusalCodes: ReadonlySet<string> = new Set([
  "check_failed",
  "not_unique",
  "invalid_request",
  "request_too_large",
  "value_too_large",
]);

export class Reverter {
  revertedCount = 0;
  /** The versions of its first and its last commit. */
  first = Infinity;
  last = 0;
  readonly #context: UndoContext;
  readonly #plan: UndoPlan;
  readonly #total: number;
  #settledCount = 0;
  /** The cluster's time minus the monotonic clock, so that TTLs do not depend on this machine's time. */
  #offsetMicros = 0;
  #checksRanges = true;
  #hasWarnedOfRefusal = false;
  /** Set once a key has been written ahead of its step. */
  #hasReordered = false;

  constructor(context: UndoContext, plan: UndoPlan) {
    this.#context = context;
    this.#plan = plan;
    this.#total = plan.ledger.counts().pending ?? 0;
  }

  /** Reverts or skips every pending key. @throws {CliError} */
  async run(): Promise<void> {
    const { clock } = this.#context;
    const { ledger } = this.#plan;
    const { time } = await writesPage(this.#context, ledger.selection.request.range);
    this.#offsetMicros = versionOf(time) - clock.monotonicMs() * 1_000;
    await this.#revertAll(ledger.pendingByCommit(), { mayPostpone: true });
    // Each commit had freed the unique values that later ones took, so in this order few keys wait for another.
    await this.#revertAll(ledger.pendingNewestFirst(), { mayPostpone: false });
  }

  async #revertAll(keys: Iterable<PlannedKey>, options: Pass): Promise<void> {
    const { clock } = this.#context;
    let tookMs = 0;
    for (const step of stepsOf(keys)) {
      // Leaves half of the time to the application.
      if (tookMs > 0) await clock.sleep(Math.min(tookMs, pauseMsMax));
      const startMs = clock.monotonicMs();
      await this.#revert(step, options);
      tookMs = clock.monotonicMs() - startMs;
    }
  }

  async #revert(given: Step, { mayPostpone }: Pass = {}): Promise<void> {
    const step = this.#hasReordered ? this.#stillPending(given) : given;
    const error = await this.#commit(step);
    if (error === undefined) return;
    const holder = mayPostpone ? holderOf(error) : undefined;
    const waitsForOtherStep = holder !== undefined && this.#plan.ledger.pending(holder) &&
      step.every(({ key }) => key !== holder);
    if (waitsForOtherStep) return;
    const rest = this.#stillPending(step);
    if (rest.length > 1) {
      for (const half of halvesOf(rest)) await this.#revert(half);
    } else if (error.code === "not_unique") {
      await this.#revertAfterHolders(rest[0].key);
    } else {
      this.#skip(rest, error);
    }
  }

  /**
   * The key that has taken a unique value may be reverted too. It then goes first, as does the holder of its own value,
   * and so on. Keys that wait for each other, as after a swap, are written together.
   */
  async #revertAfterHolders(first: string): Promise<void> {
    const { ledger } = this.#plan;
    /** Each group of keys waits for the next. */
    const groups = [[first]];
    const visited = new Set([first]);
    while (groups.length > 0) {
      const group = groups[groups.length - 1];
      const step = group.flatMap((key) => ledger.pending(key) ?? []);
      const error = await this.#commit(step);
      const holder = error && holderOf(error);
      if (holder === undefined || group.includes(holder) || !ledger.pending(holder)) {
        if (error !== undefined) this.#skip(this.#stillPending(step), error);
        groups.pop();
      } else if (visited.has(holder)) {
        const cycle = groups.splice(groups.findLastIndex((keys) => keys.includes(holder))).flat();
        if (cycle.length <= stepCountMax) groups.push(cycle);
        else this.#settle(cycle.map((key) => ({ key })), "not_unique");
      } else {
        this.#hasReordered = true;
        visited.add(holder);
        groups.push([holder]);
      }
    }
  }

  #skip(step: Step, error: CliError): void {
    if (error.code === "not_unique") return this.#settle(step, "not_unique");
    if (!this.#hasWarnedOfRefusal) this.#context.warn(`${error.code}: ${error.message}`);
    this.#hasWarnedOfRefusal = true;
    this.#settle(step, "refused");
  }

  /** Commits a step without the keys that have changed. Returns the error if the rest is refused. */
  async #commit(given: Step): Promise<CliError | undefined> {
    const { client, clock } = this.#context;
    const { ledger, version } = this.#plan;
    const [role, otherRole] = rolesOf(given);
    if (otherRole !== undefined) return new CliError("failed", "A request declares only one role");
    const headers = { ...bulkTimeout, prefer: verbatimPreference };
    if (role) headers.prefer += `, ${rolePreference}${role}`;
    for (let step = given; step.length > 0; step = this.#stillPending(step)) {
      const now = this.#offsetMicros + clock.monotonicMs() * 1_000;
      const absent = step.filter(({ current }) => this.#checksRanges && current === undefined);
      const json = {
        checks: [...step.map((one) => checkOf(one, now)), ...rangeChecksOf(absent, version)],
        mutations: step.map((one) => mutationOf(one, now)),
        label: ledger.selection.label(ledger.tally.last),
      };
      try {
        const { versionstamp } = await client.json("/v1/txn", { method: "POST", headers, json });
        this.last = versionOf(String(versionstamp));
        this.first = Math.min(this.first, this.last);
        this.revertedCount += step.length;
        this.#settle(step, "reverted");
        return undefined;
      } catch (error) {
        if (!(error instanceof CliError) || !refusalCodes.has(error.code)) throw error;
        const { failedChecks = [] } = error.cause as Refusal;
        const changed = failedChecks.flatMap((at) => step.at(at) ?? []);
        this.#settle(changed, "changed");
        if (changed.length > 0) continue;
        if (failedChecks.length === 0 || absent.length > rangeCheckCountMax) return error;
        for (const at of failedChecks) await this.#confirmChange(absent[at - step.length]);
      }
    }
    return undefined;
  }

  /** A range check also fails once the plan is older than the retention period. */
  async #confirmChange(planned: PlannedKey): Promise<void> {
    const range = { start: planned.key, end: `${planned.key}\0` };
    const query = { after: versionstampText(this.#plan.version), limit: "1" };
    try {
      const { writes, drops } = await writesPage(this.#context, range, query);
      if (writes.length + drops.length > 0) return this.#settle([planned], "changed");
    } catch (error) {
      if (!isVacuumed(error)) throw error;
    }
    if (!this.#checksRanges) return;
    this.#checksRanges = false;
    this.#context.warn(
      "the preview is older than the retention period: a key that was both created and deleted " +
        "since then counts as unchanged",
    );
  }

  #stillPending(step: Step): Step {
    return step.filter(({ key }) => this.#plan.ledger.pending(key) !== undefined);
  }

  #settle(step: readonly Pick<PlannedKey, "key">[], outcome: Outcome): void {
    for (const { key } of step) this.#plan.ledger.settle(key, outcome);
    this.#context.progress("keys", this.#settledCount += step.length, this.#total);
  }
}

/** Divides the keys into transactions. A commit is divided only if it does not fit into one. */
function* stepsOf(keys: Iterable<PlannedKey>): Generator<Step> {
  const lengthOf = ({ key, target }: PlannedKey): number =>
    3 * key.length + (target?.valueBase64.length ?? 0);
  const step: PlannedKey[] = [];
  let length = 0;
  for (const planned of keys) {
    length += lengthOf(planned);
    while (step.length >= stepCountMax || (step.length > 0 && length > stepLengthMax)) {
      const start = step.findIndex(({ commit }) => commit === planned.commit);
      const full = step.splice(0, start > 0 ? start : step.length);
      for (const one of full) length -= lengthOf(one);
      yield full;
    }
    step.push(planned);
  }
  yield step;
}

/** Returns the key that has a unique value, if that is the cause of an error and the token may read it. */
function holderOf({ code, cause }: CliError): string | undefined {
  if (code !== "not_unique") return undefined;
  const { key, keyBase64 } = cause as Refusal;
  return prefixText(key ?? keyBase64, key === undefined) || undefined;
}

function halvesOf(step: Step): readonly Step[] {
  const starts = [...step.keys()].filter((at) => at > 0 && step[at].commit !== step[at - 1].commit);
  const middle = starts.at(starts.length >> 1) ?? step.length >> 1;
  return [step.slice(0, middle), step.slice(middle)];
}

/** Returns the roles of the restored keys that are named after a job. */
function rolesOf(step: Step): ReadonlySet<ItemRole> {
  return new Set(
    step.flatMap(({ key, target }) => target && isItemKey(key) ? [roleInType(target)] : []),
  );
}

function checkOf({ key, current }: PlannedKey, now: number): object {
  const live = liveAt(current, now);
  return { keyBase64: btoa(key), versionstamp: live ? versionstampText(live.version) : null };
}

/** Returns a check for each key or, if those are too many, one that spans them all. */
function rangeChecksOf(step: Step, version: number): object[] {
  const check = (first: string, last: string): object => ({
    startBase64: btoa(first),
    endBase64: btoa(`${last}\0`),
    unchangedSince: versionstampText(version),
  });
  const keys = step.map(({ key }) => key);
  if (keys.length <= rangeCheckCountMax) return keys.map((key) => check(key, key));
  keys.sort();
  return [check(keys[0], keys[keys.length - 1])];
}

function mutationOf({ key, target }: PlannedKey, now: number): object {
  const live = liveAt(target, now);
  if (live === undefined) return { op: "delete", keyBase64: btoa(key) };
  const { valueBase64, contentType, expiresAt } = isItemKey(key) ? withoutRoleType(live) : live;
  const ttl = expiresAt === null
    ? undefined
    : remainingTtl(Math.max(ttlMsMin, (expiresAt - now) / 1_000));
  return { op: "set", keyBase64: btoa(key), valueBase64, contentType, ttl };
}
