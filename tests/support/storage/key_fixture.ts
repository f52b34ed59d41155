/**
 * Rings of keys for tests.
 *
 * @module
 */
import { createHash } from "node:crypto";
import { type Disk, KeyRing, type NamedKey, SeededRandom } from "../../../storage/env/mod.ts";
import { readAll } from "../../consensus/log_fixture.ts";

/** Returns a key whose bytes follow from a text: its id, unless another is given. */
export function keyOf(id: string, text: string = id): NamedKey {
  return { id, bytes: new Uint8Array(createHash("sha256").update(text).digest()) };
}

/** Returns a ring of such keys. Its salts and nonces follow from a seed, so that a run repeats itself. */
export function ringOf(...ids: string[]): KeyRing {
  const random = new SeededRandom(1).fork(ids.join());
  return new KeyRing(ids.map((id) => keyOf(id)), { random });
}

/** Returns a ring with the id of a key, and other bytes. */
export function forgedRing(id: string): KeyRing {
  return new KeyRing([keyOf(id, "other bytes")], { random: new SeededRandom(1) });
}

/** Returns the ring of the worked examples: the key `k1` is the bytes 0 to 31, random bytes count from 0xa0. */
export function exampleRing(): KeyRing {
  let next = 0xa0;
  const random = { bytes: (length: number) => Uint8Array.from({ length }, () => next++) };
  return new KeyRing([{ id: "k1", bytes: new Uint8Array(32).map((_, at) => at) }], { random });
}

/** Returns the files of a folder by name, as latin1 texts. */
export function filesIn(disk: Disk, directory: string): Record<string, string> {
  const textOf = (name: string) =>
    Array.from(readAll(disk, `${directory}/${name}`), (byte) => String.fromCharCode(byte)).join("");
  return Object.fromEntries(disk.list(directory).map(({ name }) => [name, textOf(name)]));
}
