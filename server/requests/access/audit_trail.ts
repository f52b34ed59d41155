/**
 * Writes the trail of the audit: lines gather in memory, go to the file in a moment, and are sealed after a second.
 *
 * ```
 * add ─▶ text ─▶ waiting pieces ─▶ block ─ write ─ sync ─ seal ─ sync
 * ```
 *
 * Invariants:
 *
 *  1. A seal is written once its lines are durable: no crash leaves one that does not fit.
 *  2. A block stays in memory until its seal is durable. After a failed write or sync it is written again, whole,
 *     and new lines are lost until that succeeds.
 *  3. A file ends with a seal before the next one begins, and is dropped after a seal has said so.
 *
 * @module
 */
import { createHash } from "node:crypto";
import type { AuditSeal } from "../../node/mod.ts";
import {
  ByteWriter,
  type Clock,
  JobTracker,
  type Logger,
  type Timer,
  tryParseJson,
  withFile,
} from "../../../storage/env/mod.ts";
import {
  addMarks,
  linesOf,
  readTrailFile,
  type Seal,
  sealOf,
  trailFiles,
  trailPath,
} from "./audit_seals.ts";
import type { TrailPlace } from "../context/context.ts";

/** Dependencies of an {@linkcode AuditTrail}. */
export interface AuditTrailConfig extends TrailPlace {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly sizeBytesMax: number;
  /** Called after each seal. */
  onSeal(isFirstOfFile: boolean): void;
}

const writeMs = 50;
const sealMs = 1_000;
const waitingSizeBytesMax = 8_388_608;
const encoder = new TextEncoder();
const decoder = new TextDecoder();

/** The trail of one node. No method throws, and only `close` waits. */
export class AuditTrail {
  readonly job: JobTracker = new JobTracker();
  readonly counts = { lineCount: 0, lostCount: 0 };
  /** The last seal that is durable. */
  last: Seal | undefined;
  readonly #config: AuditTrailConfig;
  readonly #fileSizeBytesMax: number;
  #text = "";
  readonly #waiting: Uint8Array[] = [];
  #waitingSizeBytes = 0;
  /** The lines since the last seal. */
  #block = new ByteWriter();
  #marks: number[] = [];
  #hash = createHash("sha256");
  #sealAtMs = 0;
  /** The first line of the newest file, and the bytes of that up to the block. 0 until the folder was read. */
  #file = { first: 0, sizeBytes: 0 };
  #writtenBytes = 0;
  #nextLine = 1;
  #isTrimmed = false;
  /** Lost lines that the trail does not tell of yet. */
  #untoldCount = 0;
  #isFailing = false;
  #isClosed = false;
  #timer: Timer | undefined;
  #working: Promise<void> | undefined;

  /** Seals what a crash has left. */
  constructor(config: AuditTrailConfig) {
    this.#config = config;
    this.#fileSizeBytesMax = Math.min(config.sizeBytesMax / 16, 16_777_216);
    this.#begin();
  }

  /** Takes a line, with its end. */
  add(line: string): void {
    if (this.#isFailing || this.#waitingSizeBytes > waitingSizeBytesMax) return this.lose();
    this.counts.lineCount++;
    this.#text += line;
    if (this.#text.length > Math.min(16_384, this.#fileSizeBytesMax / 4)) this.#cut();
    this.#plan(writeMs);
  }

  /** Counts a line as lost. */
  lose(): void {
    this.counts.lostCount++;
    this.#untoldCount++;
    this.#plan(writeMs);
  }

  /** Returns a line about the trail itself. */
  event(event: string, fields: object): string {
    const time = new Date(this.#config.clock.wallMicros() / 1_000).toISOString();
    return `${JSON.stringify({ time, event, ...fields })}\n`;
  }

  /** Tells whether the files have a seal. @throws {DiskError} */
  has({ line, digest }: AuditSeal): boolean {
    const first = trailFiles(this.#config).findLast((first) => first <= line);
    const bytes = first === undefined ? undefined : readTrailFile(this.#config, first);
    return bytes !== undefined && linesOf(bytes).some((text) => sealOf(text)?.seal === digest);
  }

  /** Writes and seals all lines, if the disk takes them. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#timer?.cancel();
    await this.#working;
    await this.#work();
  }

  #cut(): void {
    const piece = encoder.encode(this.#text);
    this.#text = "";
    this.#waiting.push(piece);
    this.#waitingSizeBytes += piece.length;
  }

  #plan(delayMs: number): void {
    if (this.#timer !== undefined || this.#working !== undefined || this.#isClosed) return;
    this.#timer = this.#config.clock.setTimer(delayMs, () => this.#begin());
  }

  #begin(): void {
    this.#timer = undefined;
    this.#working = this.#work().then(() => {
      this.#working = undefined;
      const leftCount = this.#block.length + this.#text.length + this.#waiting.length;
      if (leftCount + this.#untoldCount > 0) this.#plan(this.#isFailing ? sealMs : writeMs);
    });
  }

  async #work(): Promise<void> {
    const { logger } = this.#config;
    try {
      if (this.#file.first === 0) this.#resume();
      do {
        this.job.advance();
        this.#fill();
        if (this.#block.length > 0) await this.#write();
        if (this.#isFailing) logger.log("info", "audit_resumed", { lost: this.#untoldCount });
        this.#isFailing = false;
        this.job.succeed();
      } while (this.#waiting.length > 0 || (this.#isClosed && this.#untoldCount > 0));
    } catch (error) {
      if (!this.#isFailing) logger.log("error", "audit_failed", { reason: String(error) });
      this.#isFailing = true;
      this.job.fail(error);
      this.#writtenBytes = 0;
    }
  }

  /** Finds the last seal. Whole lines behind it are kept, and a line that tells so covers the torn rest. */
  #resume(): void {
    const [first = 1, before] = trailFiles(this.#config).reverse();
    const bytes = readTrailFile(this.#config, first) ?? new Uint8Array(0);
    const { seal, end } = lastSeal(bytes);
    this.last = seal ?? lastSeal(before && readTrailFile(this.#config, before) || undefined).seal;
    this.#file = { first, sizeBytes: end };
    this.#nextLine = seal === undefined ? first : seal.line + 1;
    if (end === bytes.length) return;
    for (const line of linesOf(bytes.subarray(end))) {
      if (tryParseJson(decoder.decode(line)) === undefined) break;
      this.#take(line);
    }
    const tornBytes = bytes.length - end - this.#block.length;
    const told = this.event("recovered", { unsealed: this.#marks.length / 2, tornBytes });
    this.#take(encoder.encode(`${told.trimEnd().padEnd(tornBytes)}\n`));
    this.#sealAtMs = 0;
  }

  /** Moves waiting lines into the block, as far as its file has room. */
  #fill(): void {
    if (this.#text !== "") this.#cut();
    if (this.#block.length === 0) {
      if (this.#waiting.length + this.#untoldCount === 0) return;
      // Somebody may have changed the file, or removed it. That is for `verify` to find.
      if (this.#isFull || this.#sizeOf(this.#file.first) !== this.#file.sizeBytes) {
        this.#file = { first: this.#nextLine, sizeBytes: 0 };
        this.#isTrimmed = false;
      }
      this.#sealAtMs = this.#config.clock.monotonicMs() + sealMs - 2 * writeMs;
      const count = this.#untoldCount;
      if (count > 0) this.#take(encoder.encode(this.event("lost", { count })));
      this.#untoldCount = 0;
    }
    while (this.#waiting.length > 0 && !this.#isFull) {
      this.#waitingSizeBytes -= this.#waiting[0].length;
      this.#take(this.#waiting.splice(0, 1)[0]);
    }
  }

  get #isFull(): boolean {
    return this.#file.sizeBytes + this.#block.length >= this.#fileSizeBytesMax;
  }

  #take(lines: Uint8Array): void {
    this.#block.bytes(lines);
    this.#hash.update(lines);
    addMarks(this.#marks, lines);
  }

  /** Writes what is new in the block, and seals it if that is due. */
  async #write(): Promise<void> {
    const { disk, directory, clock, onSeal } = this.#config;
    const { first, sizeBytes } = this.#file;
    const isDue = this.#isClosed || this.#isFailing || this.#isFull ||
      clock.monotonicMs() >= this.#sealAtMs;
    if (!isDue && this.#writtenBytes === this.#block.length) return;
    const path = trailPath(this.#config, first);
    const isNew = !disk.exists(path);
    if (isNew) disk.createDirectory(directory);
    const file = disk.open(path, isNew ? "create" : "modify");
    try {
      const block = this.#block.view();
      await file.write(block.subarray(this.#writtenBytes), sizeBytes + this.#writtenBytes);
      this.#writtenBytes = block.length;
      if (!isDue) return;
      await file.sync();
      if (first === 1 && sizeBytes === 0) await disk.syncDirectory(directory.replace(/\/\w+$/, ""));
      if (sizeBytes === 0) await disk.syncDirectory(directory);
      const { dropped, oldest } = this.#trim();
      const line = this.#sealLine(oldest);
      await file.write(line, sizeBytes + block.length);
      await file.sync();
      this.last = sealOf(line);
      this.#file = { first, sizeBytes: sizeBytes + block.length + line.length };
      this.#nextLine += this.#marks.length / 2 + 1;
      // Under load the next block is as large: it need not grow again.
      if (4 * block.length > this.#block.buffer.length) this.#block.clear();
      else this.#block = new ByteWriter();
      [this.#marks, this.#hash] = [[], createHash("sha256")];
      [this.#writtenBytes, this.#isTrimmed] = [0, true];
      onSeal(sizeBytes === 0);
      for (const old of dropped) disk.remove(trailPath(this.#config, old));
    } finally {
      file.close();
    }
  }

  #sealLine(oldest: number): Uint8Array {
    const head = this.event("seal", {
      trail: this.last?.trail ?? crypto.getRandomValues(new Uint8Array(8)).toHex(),
      line: this.#nextLine + this.#marks.length / 2,
      oldest,
      after: this.last?.seal ?? "",
      marks: Uint8Array.from(this.#marks).toBase64(),
    }).slice(0, -"}\n".length);
    return encoder.encode(`${head},"seal":"${this.#hash.copy().update(head).digest("hex")}"}\n`);
  }

  /** Returns the files that have to go, and the first line that is left. Files that others remove do not move it. */
  #trim(): { readonly dropped: readonly number[]; readonly oldest: number } {
    const files = this.#isTrimmed ? [] : trailFiles(this.#config);
    // Room for the newest file, for the next one until its first seal, and for what both run over.
    let roomBytes = this.#config.sizeBytesMax - 3 * this.#fileSizeBytesMax;
    const place = files.findLastIndex((first) =>
      first < this.#file.first && (roomBytes -= this.#sizeOf(first)) < 0
    );
    const oldest = Math.max(this.last?.oldest ?? 1, place < 0 ? 1 : files[place + 1]);
    return { dropped: files.slice(0, place + 1), oldest };
  }

  #sizeOf(first: number): number {
    const { disk } = this.#config;
    const path = trailPath(this.#config, first);
    return disk.exists(path) ? withFile(disk, path, (file) => file.sizeBytes()) : 0;
  }
}

/** Returns the last seal of a file, and the place behind it. */
function lastSeal(bytes: Uint8Array = new Uint8Array(0)): { seal?: Seal; end: number } {
  for (const line of [...linesOf(bytes)].reverse()) {
    const seal = sealOf(line);
    if (seal !== undefined) return { seal, end: line.byteOffset - bytes.byteOffset + line.length };
  }
  return { end: 0 };
}
