/**
 * The failed reads that no component shows itself. The frame shows them, so that no page is silently incomplete.
 *
 * @module
 */
import { useEffect, useState } from "./view.js";

const messages = new Map();
let redraw = (_state) => {};

/** Lists a failure until the returned function is called. */
export function reportFailedRead(path, { message }) {
  const entry = {};
  messages.set(entry, `${message} (${path.split("?")[0]})`);
  redraw({});
  return () => {
    messages.delete(entry);
    redraw({});
  };
}

/** Returns the distinct messages. Only one component may use it. */
export function useFailedReads() {
  const [, set] = useState();
  useEffect(() => void (redraw = set), []);
  return [...new Set(messages.values())];
}
