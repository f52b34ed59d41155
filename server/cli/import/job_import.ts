/**
 * Imports the items, records and markers of queues. `JobCopier` decides which jobs are written.
 *
 * @module
 */
import { isCompanion, type JobCopy } from "../../queues/formats/job_copy.ts";
import { transactionCheckCountMax } from "../../formats/limits.ts";
import { isItemKey } from "../../queues/formats/queue_item.ts";
import { hasRoleType, roleInType, withoutRoleType } from "../../queues/formats/role_type.ts";
import {
  jobCheckCountMax,
  JobCopier,
  jobIn,
  type JobWrites,
  recordIn,
  takenAmong,
} from "../support/job_copier.ts";
import { verbatimPreference } from "../../formats/preferences.ts";
import type { ServerCalls } from "../support/server_calls.ts";
import type { Change } from "./changes.ts";
import type { ImportOperation } from "./import_line.ts";
import type { ImportSender, OperationResult } from "./sender.ts";

/** A change that writes a key of a queue. */
export type JobChange = Change & { readonly operation: ImportOperation };

/** The result of each change; undefined for one that was skipped. */
type Results = Map<Change, OperationResult | undefined>;

interface Copy extends JobWrites {
  readonly change: JobChange;
}

const jobsPerTransaction = Math.floor(transactionCheckCountMax / jobCheckCountMax);
const done: OperationResult = { status: 200 };

/** Tells whether a change writes an item, a record or a marker. */
export function isJobChange(change: Change): change is JobChange {
  const { id, operation } = change;
  return operation.op === "set" && !hasRoleType(operation) &&
    (isItemKey(id) || isCompanion(id, operation.contentType));
}

/** Returns the changes, in which each copy that has been taken since the export is a job. */
export async function withTakenAsJobs(
  client: ServerCalls,
  changes: readonly Change[],
): Promise<readonly Change[]> {
  const copies = changes.filter(({ operation }) => roleInType(operation) === "copy");
  if (copies.length === 0) return changes;
  const taken = await takenAmong(client, copies.map(({ id }) => id));
  return changes.map((change) =>
    taken.has(change.id) ? { ...change, operation: withoutRoleType(change.operation) } : change
  );
}

export class JobImport {
  readonly #client: ServerCalls;
  readonly #sender: ImportSender;
  readonly #copier: JobCopier;
  #last: Promise<unknown> = Promise.resolve();

  constructor(client: ServerCalls, sender: ImportSender) {
    this.#client = client;
    this.#sender = sender;
    this.#copier = new JobCopier(client);
  }

  /** Applies changes after those of earlier calls, because a record follows its item in an export. */
  apply(changes: readonly JobChange[]): Promise<Results> {
    const applied = this.#last.then(() => this.#apply(changes));
    this.#last = applied;
    return applied;
  }

  /** Must precede the write of a receipt. */
  noteReceipt(key: string): void {
    this.#copier.noteReceipt(key);
  }

  close(): void {
    this.#copier[Symbol.dispose]();
  }

  async #apply(changes: readonly JobChange[]): Promise<Results> {
    const results: Results = new Map(changes.map((change) => [change, undefined]));
    const items = changes.filter(({ id }) => isItemKey(id));
    const jobs = items.map(({ id, operation }) => jobIn(id, operation) as JobCopy);
    const copies = (await this.#copier.planCopies(jobs))
      .flatMap((writes, at) => writes === undefined ? [] : { ...writes, change: items[at] });
    const single = copies.filter(({ mutations }) => mutations.length === 0);
    const written = await this.#sender.send(
      single.map(({ change }) => ({ ...change.operation, ifNoneMatch: "*" })),
    );
    written.forEach((result, at) => {
      if (result.code !== "precondition_failed") results.set(single[at].change, result);
    });
    const others = copies.filter(({ mutations }) => mutations.length > 0);
    for (let at = 0; at < others.length; at += jobsPerTransaction) {
      await this.#commit(others.slice(at, at + jobsPerTransaction), results);
    }
    await this.#addReasons(changes.filter(({ id }) => !isItemKey(id)), results);
    return results;
  }

  /** Writes items with their records. One job can fail a whole transaction, so bisection finds it. */
  async #commit(copies: readonly Copy[], results: Results): Promise<void> {
    const response = await this.#client.json("/v1/txn", {
      method: "POST",
      headers: { prefer: verbatimPreference },
      json: {
        checks: copies.flatMap((
          { change, checks },
        ) => [{ keyBase64: btoa(change.id), versionstamp: null }, ...checks]),
        mutations: copies.flatMap(({ change, mutations }) => [change.operation, ...mutations]),
      },
      accepted: [400, 403, 409, 413, 414],
    });
    if (response.ok === true) {
      for (const { change } of copies) results.set(change, done);
    } else if (copies.length > 1) {
      const middle = Math.ceil(copies.length / 2);
      await this.#commit(copies.slice(0, middle), results);
      await this.#commit(copies.slice(middle), results);
    } else if (response.code !== "check_failed") {
      const [code, detail] = [String(response.code), String(response.detail)];
      results.set(copies[0].change, { status: 400, code, detail });
    }
  }

  /** Records and markers are written with their items. A record of the source only adds the reason of a failure. */
  async #addReasons(changes: readonly JobChange[], results: Results): Promise<void> {
    const found = await this.#copier.readCompanions(changes.map(({ id }) => id));
    const wanted = changes.flatMap((change, at) => {
      const [record, present] = [recordIn(change.operation), found[at]];
      if (record !== undefined) this.#copier.noteRecord(change.id, record);
      if (present === undefined || present.record?.id !== record?.id) return [];
      results.set(change, done);
      const isMissing = record?.reason !== undefined && present.record?.reason === undefined;
      return isMissing ? { change, ifMatch: present.versionstamp } : [];
    });
    const written = await this.#sender.send(
      wanted.map(({ change, ifMatch }) => ({ ...change.operation, ifMatch })),
    );
    written.forEach((result, at) => {
      results.set(wanted[at].change, result.code === "precondition_failed" ? undefined : result);
    });
  }
}
