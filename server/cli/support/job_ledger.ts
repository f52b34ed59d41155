/**
 * The jobs that an import or a restore has seen, in bounded memory. SQLite moves them to a temporary file that no
 * crash leaves behind.
 *
 * @module
 */
import { DatabaseSync } from "node:sqlite";
import { isSameJob, type JobCopy } from "../../queues/formats/job_copy.ts";

/** Where a job was seen: in the cluster, in the source, or among those that were chosen for copying. */
export type Side = "cluster" | "source" | "copied";

export class JobLedger {
  readonly #database = new DatabaseSync(":memory:");
  readonly #statements;

  constructor() {
    this.#database.exec(`PRAGMA temp_store = FILE; BEGIN;
      CREATE TEMP TABLE jobs (name TEXT, job TEXT); CREATE INDEX by_name ON jobs (name);
      CREATE TEMP TABLE notes (name TEXT PRIMARY KEY, note TEXT) WITHOUT ROWID`);
    this.#statements = {
      add: this.#database.prepare("INSERT INTO jobs VALUES (?, ?)"),
      find: this.#database.prepare("SELECT job FROM jobs WHERE name = ?"),
      set: this.#database.prepare("REPLACE INTO notes VALUES (?, ?)"),
      get: this.#database.prepare("SELECT note FROM notes WHERE name = ?"),
    };
  }

  add(side: Side, job: JobCopy): void {
    this.#statements.add.run(JSON.stringify([side, job.queue, job.serial]), JSON.stringify(job));
    if (job.isIdGiven && !job.isDead) this.setNote([side, job.queue, `${job.jobId}`], "");
  }

  /** Tells whether a side has this job under any key, or another one that occupies its given ID. */
  has(side: Side, job: JobCopy): boolean {
    const isOneSource = side === "copied";
    const isIdTaken = job.isIdGiven && !job.isDead &&
      this.note([side, job.queue, `${job.jobId}`]) !== undefined;
    return isIdTaken || this.#statements.find.all(JSON.stringify([side, job.queue, job.serial]))
      .some((row) => isSameJob(job, JSON.parse(String(row.job)), { isOneSource }));
  }

  /** Keeps a text under a name. */
  setNote(name: readonly string[], note: string): void {
    this.#statements.set.run(JSON.stringify(name), note);
  }

  note(name: readonly string[]): string | undefined {
    return this.#statements.get.get(JSON.stringify(name))?.note as string | undefined;
  }

  close(): void {
    this.#database.close();
  }
}
