/**
 * Writes what release 0.5.0 (protocol 18) added to stored data, and checks that it still works on a later release.
 *
 * The writing half runs in the tree of 0.5.0. Never change what it writes: the check expects that of stored fixtures.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import type { Json } from "../conformance/caller.ts";
import { callerOf } from "./features.ts";

/** One set, as its writer saw it. */
export interface Protocol18Set {
  readonly prefix: string;
  /** The generated ID of a waiting job, under which a receipt is stored too. */
  readonly jobId: string;
  /** The state of a job that is due in a year. */
  readonly scheduledJob: Json;
}

const yearMs = 365 * 86_400_000;

/** Writes one set under a prefix that ends with "/". */
export async function writeProtocol18(url: string, prefix: string): Promise<Protocol18Set> {
  const call = callerOf(url, prefix);
  const { jobId }: Json = await call("POST queue/~invoices", "invoice");
  ok((await call(`PUT kv/~receipts/${jobId}`, "receipt")).versionstamp);
  const due = new Date(Date.now() + yearMs).toISOString();
  await call(`POST queue/~renewals?job_id=a&due=${due}`, "renewal");
  const scheduledJob = await call("GET queues/~renewals/jobs/a");
  equal(scheduledJob.state, "delayed");
  return { prefix, jobId, scheduledJob };
}

/** Stores a backup policy, and finalizes the protocol. */
export async function writeClusterRecords(url: string): Promise<void> {
  const call = callerOf(url, "");
  const { values }: Json = await call("POST admin/backup-policy?keep=365d");
  equal(values.keepMs, yearMs);
  equal((await call("POST admin/upgrade/finalize")).state, "finalized");
}

/** Reads a set, and runs its waiting job. */
export async function checkProtocol18(url: string, set: Protocol18Set): Promise<void> {
  const call = callerOf(url, set.prefix);
  const listed = JSON.stringify(await call("GET queues?prefix=~"));
  ok(listed.includes(`${set.prefix}invoices`) && !listed.includes("receipts"), listed);
  equal((await call("POST queues/~receipts/purge?state=waiting")).detail, undefined);
  equal(await call(`GET kv/~receipts/${set.jobId}`), "receipt");
  const { value, jobId } = await call("POST queue/~invoices/take?wait=30s");
  deepEqual([value, jobId], ["invoice", set.jobId]);
  const job = await call("GET queues/~renewals/jobs/a");
  deepEqual(job, { ...job, ...set.scheduledJob });
}

/** Checks the stored backup policy on a node that has an archive. */
export async function checkBackupPolicy(url: string): Promise<void> {
  const { values, sources }: Json = await callerOf(url, "")("GET admin/backup-policy");
  deepEqual([values?.keepMs, sources?.keepMs], [yearMs, "command"]);
}
