/**
 * The work of the compaction lane, one merge a step: urgent ones first, then a VACUUM that was asked
 * for, then what autovacuum finds.
 *
 * Merges for VACUUM keep to a limit of bytes a second, urgent ones only as in `merge_pacing.ts`. A limit is
 * lifted when an urgent one waits for it to end: after a flush that fills level 0, at close.
 *
 * @module
 */
import type { Horizons } from "../model/key_space.ts";
import type { Tree } from "../lsm/tree.ts";
import { Autovacuum } from "./autovacuum.ts";
import { DeadSurvey } from "./dead_survey.ts";
import { MergePacing } from "./merge_pacing.ts";
import { Merger } from "./merger.ts";
import { pickCompaction } from "../merge/picker.ts";
import type { Scope } from "./table_sample.ts";
import { Vacuum } from "./vacuum.ts";

export class Compactor {
  readonly vacuum: Vacuum;
  readonly #tree: Tree;
  readonly merger: Merger;
  readonly survey: DeadSurvey;
  readonly #autovacuum: Autovacuum;
  readonly #pacing: MergePacing;

  constructor(tree: Tree) {
    this.#tree = tree;
    this.merger = new Merger(tree);
    this.vacuum = new Vacuum(tree, this.merger);
    this.survey = new DeadSurvey(tree, this.merger.memory);
    this.#autovacuum = new Autovacuum(tree, { merger: this.merger, survey: this.survey });
    this.#pacing = new MergePacing(tree);
  }

  /** True while VACUUM is at work, by itself or by request. */
  get isVacuuming(): boolean {
    return this.#autovacuum.isRunning || this.vacuum.isRunning;
  }

  get autovacuumFailure(): string | undefined {
    return this.#autovacuum.failure;
  }

  /** Estimates how many bytes VACUUM would give back at some horizons. */
  reclaimableBytes(horizons: Horizons, scope: Scope): number {
    const view = { horizons, scope };
    const tables = this.#tree.files.metas.flat();
    return Math.round(
      tables.reduce((sum, one) => sum + this.survey.reclaimableBytes(one, view), 0),
    );
  }

  /** Updates the estimates of dead bytes. Resolves to whether `step` may have new work. Never rejects. */
  async review(): Promise<boolean> {
    const hasNews = await this.survey.run();
    return this.#autovacuum.retry() || hasNews;
  }

  /** Carries out one compaction if one is due. @returns Whether there was one. @throws {StorageError} */
  async step(): Promise<boolean> {
    const overdue = this.merger.forgetDrops();
    const urgent = pickCompaction(this.merger.state);
    if (urgent === undefined) {
      return await this.vacuum.step() || await this.#autovacuum.step(overdue);
    }
    await this.merger.run(urgent, this.vacuum.isRunning ? 0 : this.#pacing.start(urgent));
    return true;
  }

  /** Notes that the tables have changed otherwise: by a flush, or because the tree was replaced. */
  tablesChanged(): void {
    this.#autovacuum.resume();
    if (this.merger.isMerging && pickCompaction(this.merger.state) !== undefined) {
      this.makeHaste();
    }
  }

  /** Lifts the limit of the running merge. */
  makeHaste(): void {
    this.merger.makeHaste();
  }
}
