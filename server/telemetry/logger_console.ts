/**
 * The log of a server process: one event a line, as JSON or as text for people.
 *
 * ```
 * {"time":"2026-11-23T08:00:00.000Z","level":"info","event":"flush_finished","sizeBytes":4096}
 * 2026-11-23T08:00:00.000Z INFO  flush_finished sizeBytes=4096
 * ```
 *
 * @module
 */
import type { LogFields, Logger, LogLevel } from "../../storage/env/mod.ts";

const ranks: Readonly<Record<LogLevel, number>> = { debug: 0, info: 1, warn: 2, error: 3 };

interface ConsoleLoggerOptions {
  /** The lowest level that is written. */
  readonly level: LogLevel;
  readonly format: "json" | "text";
  /** Receives each line with its line break, and the name of its event. Must not throw. */
  write(line: string, event: string): void;
}

/** A {@linkcode Logger} that writes lines. */
export class ConsoleLogger implements Logger {
  readonly #options: ConsoleLoggerOptions;

  constructor(options: ConsoleLoggerOptions) {
    this.#options = options;
  }

  log(level: LogLevel, event: string, fields: LogFields = {}): void {
    const { level: levelMin, write } = this.#options;
    if (ranks[level] < ranks[levelMin]) return;
    write(this.lineOf(level, event, fields), event);
  }

  /** Returns the line of an event, whatever its level. */
  lineOf(level: LogLevel, event: string, fields: LogFields): string {
    const head = { time: new Date().toISOString(), level, event };
    const line = this.#options.format === "text"
      ? textLine(head, fields)
      // The second `head` keeps fields of the same names from replacing it.
      : JSON.stringify({ ...head, ...fields, ...head });
    return `${line}\n`;
  }
}

function textLine(
  { time, level, event }: { readonly time: string; readonly level: string; readonly event: string },
  fields: LogFields,
): string {
  const pairs = Object.entries(fields).filter(([, value]) => value !== undefined)
    .map(([name, value]) => `${name}=${JSON.stringify(value)}`);
  return [time, level.toUpperCase().padEnd(5), event, ...pairs].join(" ");
}
