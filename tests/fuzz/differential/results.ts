/**
 * What earlier responses offer to later requests, as placeholders.
 *
 * @module
 */
import type { Exchange } from "./run.ts";
import { compositesIn, type Fields, partAt, type Step } from "./step.ts";

/** A job that has been taken. */
export interface Delivery {
  readonly queue: string;
  readonly id: string;
  readonly jobId: string;
}

/** The results of a sequence so far. */
export class Results {
  /** Versions between two steps. Those within a batch are not, since its operations commit in any order. */
  readonly moments: string[] = [];
  readonly versions: { readonly key: string; readonly version: string }[] = [];
  readonly jobs: Omit<Delivery, "id">[] = [];
  /** The parameters of indexes and rules. */
  readonly rules: { readonly path: string; readonly query: Fields }[] = [];
  /** Requests for the next page of a response. */
  continuations: Step[] = [];
  /** Requests with an idempotency key. */
  readonly repeatable: Step[] = [];
  leases: string[] = [];
  deliveries: Delivery[] = [];
  hasUniqueIndex = false;

  /** @param subject The key or the queue in the step's path. */
  add({ step, reply }: Exchange, subject: string): void {
    const { id, operation, method, path, query = {} } = step;
    if (step.headers?.["Idempotency-Key"] !== undefined) this.repeatable.push(step);
    this.hasUniqueIndex ||= partAt(step, "body.unique") === true;
    if (reply.status >= 300) return;
    const has = (part: string): boolean => typeof partAt(reply, part) === "string";
    const text = JSON.stringify(step);
    const ended = this.deliveries.filter(({ id }) => text.includes(id));
    // Some IDs stay, to be used when they are stale.
    if (id % 5 > 0) {
      this.deliveries = this.deliveries.filter((one) => !ended.includes(one));
      this.leases = this.leases.filter((one) => method !== "DELETE" || !path.includes(one));
    }
    if (operation === "keepItem" && ended.length > 0) {
      this.deliveries.push({ ...ended[0], id: `«${id}.body.id»` });
    }
    if (operation === "grantLease") this.leases.push(`«${id}.body.id»`);
    if (operation === "grantLease" || operation === "revokeLease") {
      // A lease's random ID decides whether it is before or after a cursor.
      this.continuations = this.continuations.filter((one) => one.operation !== "listLeases");
    }
    if (method === "PUT" && path.startsWith("/v1/admin/")) this.rules.push({ path, query });
    if (has("body.versionstamp") && /^\/v1\/(kv|txn)/.test(path)) {
      const version = `«${id}.body.versionstamp»`;
      this.moments.push(version);
      if (method === "PUT" || method === "PATCH") this.versions.push({ key: subject, version });
    }
    for (const name of ["cursor", "before"].filter((name) => has(`body.${name}`))) {
      this.continuations.push({
        ...step,
        query: { ...query, [name]: `«${id}.body.${name}»` },
        inputs: [...step.inputs ?? [], `${operation} ${name}`],
      });
    }
    for (const [part, at] of compositesIn(reply.body, `${id}.body`).take(20)) {
      if (typeof part.key === "string" && "contentType" in part && operation !== "watchKeys") {
        const key = part.key.replace(/^app\/run\d+\//, "«ns»");
        this.versions.push({ key, version: `«${at}.versionstamp»` });
      }
      if (typeof part.jobId !== "string") continue;
      const job = { queue: subject, jobId: `«${at}.jobId»` };
      if (operation === "putItem" || operation === "takeItem") this.jobs.push(job);
      if (operation === "takeItem") this.deliveries.push({ ...job, id: `«${at}.id»` });
    }
  }
}
