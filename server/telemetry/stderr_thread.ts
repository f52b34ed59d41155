/**
 * Writes to stderr with a time limit, without running the event loop. A write to a full pipe cannot be cancelled, so
 * another thread makes it.
 *
 * @module
 */
import { fileURLToPath } from "node:url";
import { hasRoomForThread, ignoring } from "../../storage/env/mod.ts";

const waitMsMax = 10_000;

const writer = `onmessage = ({ data: { bytes, done } }) => {
  while (bytes.length > 0) {
    try {
      bytes = bytes.subarray(Deno.stderr.writeSync(bytes));
    } catch (error) {
      if (error.code !== "EAGAIN") break;
      Atomics.wait(done, 0, 0, 20);
    }
  }
  Atomics.store(done, 0, 1);
  Atomics.notify(done, 0);
  close();
};`;

/** Blocks until the bytes are written, or stderr is closed. Returns false if the time is over first. */
export function writeStderrInTime(bytes: Uint8Array): boolean {
  if (import.meta.url.startsWith("file:") && !hasRoomForThread(fileURLToPath(import.meta.url))) {
    // A thread that finds no file descriptors would abort the process, and the error would be lost.
    ignoring(Error, () => Deno.stderr.writeSync(bytes));
    return true;
  }
  const done = new Int32Array(new SharedArrayBuffer(4));
  new Worker(`data:text/javascript,${encodeURIComponent(writer)}`, { type: "module", name: "log" })
    .postMessage({ bytes, done });
  return Atomics.wait(done, 0, 0, waitMsMax) !== "timed-out";
}
