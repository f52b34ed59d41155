/**
 * Reads files with keys for encryption: one a line, `ID:64 HEX DIGITS`. The first encrypts, all decrypt.
 *
 * Empty lines, and those that begin with "#", do not count. An error names file and line, and nothing of the line.
 *
 * @module
 */
import { resolve } from "node:path";
import { archiveKeyIdOf } from "../node/definitions.ts";
import {
  ignoring,
  isKeyId,
  KeyRing,
  type Logger,
  type NamedKey,
  secureRandom,
} from "../../storage/env/mod.ts";
import { ConfigError } from "./config_error.ts";
import { readTextFile, trimmedLines } from "./text_file.ts";

const linePattern = /^(?:([^:]*):)?([0-9A-Fa-f]{64})$/;
const lineForm = "expected ID:64 HEX DIGITS, where the ID has 1 to 32 letters, digits, dots, " +
  'dashes or underscores and is not "none"; generate a key with: echo "k1:$(openssl rand ' +
  '-hex 32)"';

/**
 * Returns the keys of a file; at least one.
 *
 * @param options.mayLackIds Set for the keys of archives alone. Such a key has the id that archives know it by.
 * @throws {ConfigError}
 */
export function readKeyFile(path: string, { mayLackIds = false } = {}): readonly NamedKey[] {
  const refuse = (what: string, why: string) =>
    new ConfigError("invalid_config", `Cannot ${what} the key file ${path}: ${why}`);
  let text: string;
  try {
    text = readTextFile(path);
  } catch (error) {
    throw refuse("read", error instanceof Error ? error.message : String(error));
  }
  const keys: NamedKey[] = [];
  for (const [index, line] of trimmedLines(text).entries()) {
    if (line === "" || line.startsWith("#")) continue;
    const use = `use line ${index + 1} of`;
    const [, given, digits] = linePattern.exec(line) ?? [];
    if (digits === undefined || (given === undefined ? !mayLackIds : !isKeyId(given))) {
      throw refuse(use, lineForm);
    }
    const bytes = Uint8Array.fromHex(digits);
    if (keys.some(({ id }) => id === given)) throw refuse(use, "duplicate key ID");
    keys.push({ id: given ?? archiveKeyIdOf(bytes), bytes });
  }
  if (keys.length === 0) throw refuse("use", "the file contains no keys");
  return keys;
}

/** Returns the ring of a file; undefined without a file. It looks there again for an unknown id. @throws {ConfigError} */
export function readKeyRing(path: string | undefined): KeyRing | undefined {
  if (path === undefined) return undefined;
  const readAgain = () => ignoring(ConfigError, () => readKeyFile(path)) ?? [];
  return new KeyRing(readKeyFile(path), { random: secureRandom, readAgain });
}

/** Warns if others can read a key file, or if a thief of the data gets it too. Its group may read it. */
export function warnOfKeyFile(
  path: string,
  { dataDirectory, logger }: { readonly dataDirectory: string; readonly logger: Logger },
): void {
  if (((Deno.statSync(path).mode ?? 0) & 0o004) !== 0) {
    logger.log("warn", "key_file_readable", { path, advice: `chmod o= ${path}` });
  }
  if (resolve(path).startsWith(`${resolve(dataDirectory)}/`)) {
    const advice =
      "move it to another disk: anyone who obtains the data directory also gets the key";
    logger.log("warn", "key_file_in_data_folder", { path, advice });
  }
}
