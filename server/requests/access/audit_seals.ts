/**
 * The format of the audit's trail, and its check. docs/security.md describes what the check proves.
 *
 * ```
 * audit/<number of its first line, 16 digits>.jsonl
 * seal    {"time","event":"seal","trail","line","oldest","after","marks","seal"}
 * ```
 *
 * `seal` is the SHA-256 of the lines since the last seal, and of its own line up to the end of `marks`. So it covers
 * `after`, the seal before. `marks` has 16 bits for each of these lines: they point to a changed one, and prove nothing.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { createHash } from "node:crypto";
import type { AuditSeal } from "../../node/mod.ts";
import {
  type Clock,
  type Disk,
  DiskError,
  ignoring,
  readFile,
  tryParseJson,
} from "../../../storage/env/mod.ts";
import type { TrailPlace } from "../context/context.ts";

/** The fields of a line that seals. */
export interface Seal {
  /** A random name of the trail. */
  readonly trail: string;
  /** Its own number. The first line of a trail has 1. */
  readonly line: number;
  /** Lines before this one were dropped for their age. */
  readonly oldest: number;
  readonly after: string;
  readonly marks: string;
  readonly seal: string;
}

/** The first line that does not fit. */
export interface AuditProblem {
  /** Empty if there is no file. */
  readonly file: string;
  /** Its number in the file. */
  readonly line: number;
  readonly reason: string;
}

/** The result of {@linkcode verifyTrail}. */
export interface AuditReport {
  readonly fileCount: number;
  /** The oldest line that is there; null for none. The seal of the cluster covers its number and its time. */
  readonly beginning: { readonly line: number; readonly time: string } | null;
  readonly sealedCount: number;
  /** Lines behind the last seal. */
  readonly unsealedCount: number;
  /** The last line that a seal of the cluster vouches for; null for none. */
  readonly vouchedLine: number | null;
  /** Trails of earlier members of this name, which are not in this folder. */
  readonly formerTrails: readonly { readonly nodeId: number; readonly lineCount: number }[];
  readonly problem: AuditProblem | null;
}

const newline = 10;
const sealPattern =
  /^\{"time":"[^"]{24}","event":"seal","trail":"\w+","line":\d+,"oldest":\d+,"after":"\w*","marks":"[\w+/=]*","seal":"[0-9a-f]{64}"\}\n$/;
/** `,"seal":"` 9 + digest 64 + `"}` and the line's end 3 */
const sealEndSizeBytes = 76;
const decoder = new TextDecoder();

/** Returns the path of the file that begins with a line. */
export function trailPath({ directory }: TrailPlace, firstLine: number): string {
  return `${directory}/${String(firstLine).padStart(16, "0")}.jsonl`;
}

/** Returns the first lines of all files, in order. */
export function trailFiles({ disk, directory }: TrailPlace): number[] {
  return (disk.exists(directory) ? disk.list(directory) : [])
    .filter(({ name, isDirectory }) => !isDirectory && /^\d{16}\.jsonl$/.test(name))
    .filter(({ name, isSpecial, isSymlink }) =>
      isSymlink === true ? isTrailFile(disk, `${directory}/${name}`) : isSpecial !== true
    )
    .map(({ name }) => parseInt(name));
}

/** Tells whether a symbolic link leads to an audit file: an operator may have moved that to another disk. */
function isTrailFile(disk: Disk, path: string): boolean {
  const head = ignoring(DiskError, () => readFile(disk, path, 64));
  return /^\{"time":"[^"]{24}","(?:event|token)":/.test(decoder.decode(head));
}

/** Reads a file. @returns `undefined` if it is gone. */
export function readTrailFile(place: TrailPlace, firstLine: number): Uint8Array | undefined {
  return ignoring(DiskError, () => readFile(place.disk, trailPath(place, firstLine)), "not_found");
}

/** Yields the whole lines of some bytes, each with its end. */
export function* linesOf(bytes: Uint8Array): Generator<Uint8Array> {
  for (let start = 0, end; (end = bytes.indexOf(newline, start) + 1) > 0; start = end) {
    yield bytes.subarray(start, end);
  }
}

/** Returns the seal that a line has, if any. */
export function sealOf(line: Uint8Array): Seal | undefined {
  // The "e" of `event`, where a request has `token`.
  if (line[36] !== 0x65) return undefined;
  const text = decoder.decode(line);
  return sealPattern.test(text) ? tryParseJson(text) as Seal | undefined : undefined;
}

/** Appends two bytes for each line. On disk: never change. */
export function addMarks(marks: number[], lines: Uint8Array): void {
  const view = new DataView(lines.buffer, lines.byteOffset, lines.length);
  const mixed = (sum: number, more: number) =>
    Math.imul((sum << 5 | sum >>> 27) ^ more, 0x2545f491);
  for (let at = 0; at < lines.length;) {
    let sum = 0;
    // Four bytes a step, until one of them ends the line: each byte of each line comes by here.
    for (; at + 4 <= lines.length; at += 4) {
      const word = view.getInt32(at, true) ^ 0x0a0a0a0a;
      if ((word - 0x01010101 & ~word & 0x80808080) !== 0) break;
      sum = mixed(sum, word);
    }
    do sum = mixed(sum, lines[at]); while (lines[at++] !== newline && at < lines.length);
    marks.push(sum >>> 24, sum >>> 16 & 0xff);
  }
}

/**
 * Checks a trail against its own seals, and against those of the cluster. The node may write meanwhile.
 *
 * @param seals Those of all members, from before the call.
 */
export async function verifyTrail(
  place: TrailPlace,
  { seals, clock }: { readonly seals: readonly AuditSeal[]; readonly clock: Pick<Clock, "yield"> },
): Promise<AuditReport> {
  const files = trailFiles(place);
  const own = seals.filter(({ node, nodeId }) =>
    nodeId === place.nodeId || node === place.nodeName
  );
  const counts = { fileCount: files.length, sealedCount: 0, unsealedCount: 0 };
  let vouchedLine: number | null = null;
  let beginning: AuditReport["beginning"] = null;
  let last: Seal | undefined;
  const isFormer = (kept: AuditSeal) => kept.nodeId !== place.nodeId && kept.trail !== last?.trail;
  const report = (line?: number, reason = ""): AuditReport => {
    const first = files.findLast((first) => first <= (line ?? 0)) ?? files.at(0);
    const file = first === undefined ? "" : trailPath(place, first);
    return {
      ...counts,
      beginning,
      vouchedLine,
      formerTrails: own.filter(isFormer).map(({ nodeId, line }) => ({ nodeId, lineCount: line })),
      problem: line === undefined
        ? null
        : { file, line: Math.max(1, line - (first ?? 1) + 1), reason },
    };
  };
  const missing = new Set(own.map(({ digest }) => digest));
  let yieldedLine = 0;
  for (const first of files) {
    const bytes = readTrailFile(place, first);
    if (bytes === undefined) {
      if (trailFiles(place).includes(first)) return report(first, "the file does not exist");
      // The node has dropped it since the list was made.
      last = undefined;
      continue;
    }
    if (last !== undefined && first !== last.line + 1) {
      return report(
        first,
        `it should be line ${last.line + 1} of the audit log, but is line ${first}`,
      );
    }
    let [line, start, end] = [first - 1, 0, 0];
    for (const text of linesOf(bytes)) {
      end += text.length;
      const seal = sealOf(text);
      line++;
      if (line === first && last === undefined) beginning = { line, time: timeOf(text) };
      if (seal === undefined) continue;
      const digest = createHash("sha256").update(bytes.subarray(start, end - sealEndSizeBytes));
      const from = Math.max(first, (last?.line ?? 0) + 1);
      if (digest.digest("hex") !== seal.seal) {
        return report(...changedLine(seal, bytes.subarray(start, end - text.length), from));
      }
      if (seal.line !== line || seal.after !== (last?.seal ?? seal.after)) {
        return report(from, "it does not follow the seal before it");
      }
      if (missing.delete(seal.seal)) vouchedLine = line;
      counts.sealedCount += line - from + 1;
      [last, start] = [seal, end];
      if (line - yieldedLine < 4_096) continue;
      yieldedLine = line;
      await clock.yield();
    }
    counts.unsealedCount = line - Math.max(first - 1, last?.line ?? 0);
    // An empty file would stand in for the oldest ones.
    if ((start < bytes.length || start === 0) && first !== files.at(-1)) {
      return report(line + 1 - counts.unsealedCount, "no seal follows it");
    }
  }
  const oldest = last?.oldest ?? 1;
  if (files[0] > oldest) {
    return report(files[0], `the preceding lines ${oldest} to ${files[0] - 1} are missing`);
  }
  const lacking = own.find((kept) =>
    missing.has(kept.digest) && !isFormer(kept) &&
    // The seal of an earlier member grows old. That of this one is renewed before its file is dropped.
    (kept.nodeId === place.nodeId || kept.line >= oldest)
  );
  if (lacking === undefined) return report();
  const [end, reason] = [
    last?.line ?? 0,
    `the cluster has recorded line ${lacking.line} of the audit log`,
  ];
  if (lacking.line > end) return report(end + 1, `the sealed lines end here, but ${reason}`);
  if (lacking.line < oldest) {
    return report(files[0], `it cannot be verified: ${reason} and nothing later`);
  }
  return report(files[0], `it or a later one was rewritten: ${reason} with another seal`);
}

/** Tells whether a trail that fits has all its lines from a time on. Any seal can claim that older ones had to go. */
export function reaches({ beginning }: AuditReport, sinceMs: number): boolean {
  return beginning === null || beginning.line === 1 || Date.parse(beginning.time) < sinceMs;
}

/** Returns the time of a line; empty if it has none. */
function timeOf(line: Uint8Array): string {
  return /^\{"time":"([\d:.TZ-]{24})"/.exec(decoder.decode(line))?.[1] ?? "";
}

/** Returns the first line that its mark does not fit, and the reason. @param from The number of the first line. */
function changedLine(seal: Seal, lines: Uint8Array, from: number): [number, string] {
  const marks: number[] = [];
  addMarks(marks, lines);
  const kept = Buffer.from(seal.marks, "base64");
  // The seal before is none any more.
  const sealedFrom = seal.line - (kept.length >> 1);
  if (sealedFrom > from) {
    return [Math.min(sealedFrom - 1, from + marks.length / 2), "a seal was changed or removed"];
  }
  for (let at = 0; at < Math.max(marks.length, kept.length); at++) {
    if (marks[at] !== kept[at]) return [from + (at >> 1), "it is not the line that was sealed"];
  }
  return [from, `it, or one of the next ${marks.length / 2} lines, was changed`];
}
