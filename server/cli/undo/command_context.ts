/**
 * Connects an undo to the terminal, the server and the archive.
 *
 * @module
 */
import { type Clock, SystemClock } from "../../../storage/env/mod.ts";
import { archiveOf, type ArchiveOptions, openArchive } from "../backup/archive_options.ts";
import type { CliIo } from "../cli_io.ts";
import { diskOf } from "../support/local_disk.ts";
import { Progress } from "../support/progress.ts";
import type { ServerCalls } from "../support/server_calls.ts";
import { clientOf } from "../support/verb_options.ts";
import type { ArchivedHistory, UndoContext } from "./context.ts";

export class CommandContext implements UndoContext {
  readonly client: ServerCalls;
  readonly clock: Clock = new SystemClock();
  readonly #io: CliIo;
  readonly #options: ArchiveOptions;
  #phase: { readonly unit: string; readonly bar: Progress } | undefined;
  #folder: string | undefined;

  constructor(io: CliIo, options: ArchiveOptions) {
    this.#io = io;
    this.#options = options;
    this.client = clientOf(io, options).retryOverload(io);
    this.client.onCut = () =>
      this.warn("writes to keys that this token cannot read are not checked for transactions");
  }

  async openArchive(): Promise<ArchivedHistory | string> {
    const [io, options] = [this.#io, this.#options];
    this.endProgress();
    const { archives } = await this.client.json("/v1/admin/archive", { accepted: [403] });
    if (!Array.isArray(archives)) return "reading the archive needs an admin token";
    if (archives.length === 0) return "the cluster has no archive";
    // `--from` only says where the archive is. Any timeline but the cluster's own has other writes.
    const isLocated = options.from !== undefined;
    const opened = await openArchive(io, isLocated ? { ...options, target: undefined } : options);
    const own = opened.own ?? (await archiveOf(io, options)).past;
    this.#folder = await Deno.makeTempDir({ prefix: "ankylo_undo_" });
    const { openArchivedHistory } = await import("./archived_history.ts");
    return await openArchivedHistory(
      { ...opened, own },
      {
        store: opened.store,
        folder: `${own}/`,
        disk: diskOf(io, options),
        clock: this.clock,
        scratchDirectory: `${this.#folder}/segments`,
        onProgress: ({ readBytes, totalBytes }) => this.progress("bytes", readBytes, totalBytes),
      },
    );
  }

  warn(text: string): void {
    this.endProgress();
    this.#io.writeError(`warning: ${text}\n`);
  }

  progress(unit: string, done: number, total?: number): void {
    if (this.#phase?.unit !== unit) this.endProgress();
    this.#phase ??= { unit, bar: new Progress(this.#io, { unit, total }) };
    this.#phase.bar.update(done, total);
  }

  endProgress(): void {
    this.#phase?.bar.stop();
    this.#phase = undefined;
  }

  [Symbol.dispose](): void {
    this.endProgress();
    if (this.#folder !== undefined) Deno.removeSync(this.#folder, { recursive: true });
  }
}
