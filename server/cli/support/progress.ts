/**
 * Shows the progress of a command on stderr: as a bar on a terminal, and otherwise as a line at intervals.
 *
 * @module
 */
import cliProgress from "cli-progress";
import { ignoring } from "../../../storage/env/definitions.ts";
import type { CliIo } from "../cli_io.ts";
import { ageText, grouped, sizeText, visible } from "./output.ts";

/** The used part of cli-progress, which has no types. */
interface Bar {
  start(total: number, value: number): void;
  setTotal(total: number): void;
  update(value: number): void;
  stop(): void;
}

/** Options of a {@linkcode Progress}. */
export interface ProgressOptions {
  /** Names the counted things, such as `keys` or `bytes merged`. */
  readonly unit: string;
  /** Their expected number; 0 or undefined while it is unknown. */
  readonly total?: number;
  /** Draws the bar only after the first interval, for a phase that is usually brief. */
  readonly isDeferred?: boolean;
}

const checkMs = 1_000;
/** The least time between two reasons for waiting, which may differ only in a name or a count. */
const reasonMsMin = 5_000;

/** The progress of one phase of a command. Until something is counted, it shows the elapsed time. */
export class Progress {
  readonly #io: CliIo;
  readonly #unit: string;
  readonly #startMs: number = performance.now();
  readonly #timer: ReturnType<typeof setInterval>;
  #shownAtMs: number = this.#startMs;
  #bar: Bar | undefined;
  #value = 0;
  #total: number;
  #isStopped = false;
  #reason: string | undefined;
  #toldAtMs = -Infinity;

  constructor(io: CliIo, { unit, total = 0, isDeferred = false }: ProgressOptions) {
    this.#io = io;
    this.#unit = unit;
    this.#total = total;
    if (io.isErrorTerminal && !isDeferred) this.#startBar();
    this.#timer = setInterval(() => this.#showIfDue(), checkMs);
  }

  /** Sets the progress, and the total if it has changed. */
  update(value: number, total: number = this.#total): void {
    if (this.#isStopped) return;
    this.#value = Math.floor(value);
    this.#total = total > 0 ? Math.max(total, this.#value) : 0;
    this.#bar?.setTotal(this.#total || Number.MAX_SAFE_INTEGER);
    this.#bar?.update(this.#value);
    // A busy command may give the timer no turn.
    this.#showIfDue();
  }

  /** Sets why the work waits; undefined once it goes on. A new reason is printed, and each line of progress repeats it. */
  setWaiting(reason: string | undefined): void {
    const isNew = reason !== undefined && reason !== this.#reason;
    if (this.#isStopped || (isNew && performance.now() - this.#toldAtMs < reasonMsMin)) return;
    this.#reason = reason;
    if (!isNew) return;
    this.#toldAtMs = performance.now();
    const start = this.#bar === undefined ? "" : "\n";
    ignoring(Error, () => this.#io.writeError(`${start}waiting: ${visible(reason)}\n`));
  }

  /** Adds to the progress. */
  add(count: number): void {
    this.update(this.#value + count);
  }

  /** Ends the output. Later updates are ignored. */
  stop(): void {
    this.#isStopped = true;
    clearInterval(this.#timer);
    this.#bar?.stop();
  }

  [Symbol.dispose](): void {
    this.stop();
  }

  #showIfDue(): void {
    const { progressIntervalMs = Infinity, isErrorTerminal } = this.#io;
    if (this.#bar !== undefined || performance.now() - this.#shownAtMs < progressIntervalMs) return;
    this.#shownAtMs = performance.now();
    if (isErrorTerminal) return this.#startBar();
    // A closed or full log must not end the work.
    const why = this.#reason === undefined ? "" : `; waiting: ${visible(this.#reason)}`;
    ignoring(Error, () => this.#io.writeError(`progress: ${this.#text()}${why}\n`));
  }

  #startBar(): void {
    const bar = `{bar} {percentage}% | {value}/{total} ${this.#unit} | {eta_formatted} left`;
    const counter = `{value} ${this.#unit} | {duration_formatted}`;
    const settings = {
      format: (options: object, values: object, payload: object): string => {
        const format = this.#total > 0 ? bar : counter;
        return cliProgress.Format.Formatter({ ...options, format }, values, payload);
      },
      stream: this.#io.progressStream,
      hideCursor: true,
      gracefulExit: false,
      fps: 5,
    };
    this.#bar = new cliProgress.SingleBar(settings, cliProgress.Presets.shades_classic) as Bar;
    this.#bar.start(this.#total || Number.MAX_SAFE_INTEGER, this.#value);
  }

  #text(): string {
    const [value, total] = [this.#value, this.#total];
    const elapsed = `${ageText(performance.now() - this.#startMs)} elapsed`;
    if (value === 0 && total === 0) return elapsed;
    const isSize = this.#unit.startsWith("bytes");
    const amount = isSize ? sizeText : grouped;
    const unit = isSize ? this.#unit.slice("bytes".length) : ` ${this.#unit}`;
    if (total === 0) return `${amount(value)}${unit}, ${elapsed}`;
    const percent = Math.floor(100 * value / total);
    return `${amount(value)} of ${amount(total)}${unit} (${percent}%), ${elapsed}`;
  }
}
