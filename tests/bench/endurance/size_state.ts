/**
 * What a size run has finished, kept in its folder. A run takes hours, and continues from here after a failure.
 *
 * @module
 */
import { existsSync } from "node:fs";
import { deserialize, serialize } from "node:v8";
import type { Measurement } from "./size_verdict.ts";

/** The state between two steps. */
export interface SizeState {
  finishedStepCount: number;
  /** The node's URL and the application's token. */
  access?: { readonly url: string; readonly token: string };
  readonly measurements: Map<string, Measurement>;
  /** How often each document was overwritten. */
  readonly revisions: Uint16Array;
}

/** Returns the saved state, or that of a new run. */
export function readState(folder: string, documentCount: number): SizeState {
  const path = `${folder}/state`;
  if (existsSync(path)) return deserialize(Deno.readFileSync(path));
  const revisions = new Uint16Array(documentCount);
  return { finishedStepCount: 0, measurements: new Map(), revisions };
}

export function saveState(folder: string, state: SizeState): void {
  Deno.writeFileSync(`${folder}/state.new`, serialize(state));
  Deno.renameSync(`${folder}/state.new`, `${folder}/state`);
}
