/**
 * Draws progress bars.
 *
 * @module
 */
import cliProgress from "cli-progress";
import type { CliIo } from "../cli_io.ts";

/** The used part of cli-progress, which has no types. */
interface Bar {
  start(total: number, value: number): void;
  setTotal(total: number): void;
  update(value: number): void;
  stop(): void;
}

/** A progress bar. Draws nothing if stderr is not a terminal. */
export class Progress {
  readonly #bar: Bar | undefined;

  /**
   * Draws the bar.
   *
   * @param options `unit` names the counted things, `total` is their expected number. Without one,
   * only a counter is drawn.
   */
  constructor(io: CliIo, options: { readonly unit: string; readonly total: number | undefined }) {
    if (!io.isErrorTerminal) return;
    const settings = {
      format: options.total === undefined
        ? `{value} ${options.unit} | {duration_formatted}`
        : `{bar} {percentage}% | {value}/{total} ${options.unit} | {eta_formatted} left`,
      stream: io.progressStream,
      hideCursor: true,
      gracefulExit: false,
      fps: 5,
    };
    this.#bar = new cliProgress.SingleBar(settings, cliProgress.Presets.shades_classic) as Bar;
    this.#bar.start(options.total ?? Number.MAX_SAFE_INTEGER, 0);
  }

  /** Sets the progress, and the total if it has changed. */
  update(value: number, total?: number): void {
    if (total !== undefined) this.#bar?.setTotal(total);
    this.#bar?.update(Math.floor(value));
  }

  /** Ends the drawing. */
  stop(): void {
    this.#bar?.stop();
  }

  [Symbol.dispose](): void {
    this.stop();
  }
}
