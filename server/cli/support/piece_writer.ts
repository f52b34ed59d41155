/**
 * Prints many short texts with few system calls.
 *
 * @module
 */
import type { CliIo } from "../cli_io.ts";

const pieceLengthMax = 65_536;

/**
 * Prints the texts that `produce` passes to `print`, in order, also if it then fails. Those that arrive during a write
 * share the next one, so none waits for a later text.
 */
export async function printInPieces<Result>(
  io: Pick<CliIo, "write">,
  produce: (print: (text: string) => Promise<void> | undefined) => Promise<Result>,
): Promise<Result> {
  let piece = "";
  /** The write in progress, or the one that has failed. */
  let writing: Promise<void> | undefined;
  const drain = async (): Promise<void> => {
    do {
      const text = piece;
      piece = "";
      await io.write(text);
    } while (piece !== "");
    writing = undefined;
  };
  let hasFailed = false;
  try {
    return await produce((text) => {
      piece += text;
      if (writing === undefined) (writing = drain()).catch(() => hasFailed = true);
      return hasFailed || piece.length >= pieceLengthMax ? writing : undefined;
    });
  } finally {
    await writing;
  }
}
