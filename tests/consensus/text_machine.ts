/**
 * A state machine for tests. It keeps the applied texts, and those that would survive a crash.
 *
 * @module
 */
import { ByteReader, latin1Bytes, latin1Decode } from "../../storage/env/mod.ts";
import type {
  CommittedEntry,
  SnapshotSink,
  SnapshotSource,
  StateMachine,
} from "../../consensus/group/state_machine.ts";

/** A machine whose commands are texts and whose results count them. */
export class TextMachine implements StateMachine<string> {
  appliedIndex = 0;
  appliedTerm = 0;
  durableIndex = 0;
  readonly headerSizeBytes = 4;
  /** All commands in order. */
  readonly texts: string[] = [];
  /** Number of commands in each entry, from its header. */
  readonly batchSizes: number[] = [];
  /** Calls of `seal`, `abandon` and `apply`, in order. */
  readonly steps: string[] = [];
  /** Calls of `lead`, in order. */
  readonly leads: boolean[] = [];
  /** Replaced by tests that delay or refuse entries. */
  onAdmission: () => Promise<void> | undefined = () => undefined;
  /** Called before each entry is applied. */
  onApply: (entry: CommittedEntry) => void = () => {};
  /** Called at each step of a raft snapshot that comes in. */
  onReceive: (step: "write" | "install") => void = () => {};
  /** Its own note for the other members. */
  ownNote = 0;
  /** The last note of another member. */
  notedLast: { note: number; index: number | undefined } = { note: 0, index: undefined };
  /** Number of its raft snapshots in use. */
  openSourceCount = 0;
  /** Bytes of received raft snapshots. */
  receivedBytes = 0;
  /** State after a crash. */
  #durable: { index: number; term: number; texts: readonly string[] } = {
    index: 0,
    term: 0,
    texts: [],
  };
  #incoming: { head: Uint8Array; parts: Uint8Array[] } | undefined;

  /** Returns the machine after a crash, with the texts that were flushed or installed. */
  crashed(): TextMachine {
    const left = new TextMachine();
    left.#durable = this.#durable;
    left.#incoming = this.#incoming;
    left.#restore();
    return left;
  }

  sealHeader(target: Uint8Array, position: number, commandCount: number): void {
    this.steps.push("seal");
    new DataView(target.buffer, target.byteOffset).setUint32(position, commandCount, true);
  }

  abandon(): void {
    this.steps.push("abandon");
  }

  lead(isLeading: boolean): void {
    this.leads.push(isLeading);
  }

  skip({ index, term }: { index: number; term: number }): void {
    this.appliedIndex = index;
    this.appliedTerm = term;
  }

  apply(entry: CommittedEntry): string[] {
    this.onApply(entry);
    this.steps.push("apply");
    const reader = new ByteReader(entry.payload);
    const count = reader.u32();
    const results: string[] = [];
    while (reader.remaining > 0) {
      const text = reader.latin1(reader.u32());
      this.texts.push(text);
      results.push(`${this.texts.length}:${text}`);
    }
    this.batchSizes.push(count);
    this.skip(entry);
    return results;
  }

  admission(): Promise<void> | undefined {
    return this.onAdmission();
  }

  flush(): Promise<void> {
    this.durableIndex = this.appliedIndex;
    this.#durable = { index: this.appliedIndex, term: this.appliedTerm, texts: [...this.texts] };
    return Promise.resolve();
  }

  heartbeatPayload(): number {
    return this.ownNote;
  }

  onFollowerPayloads(note: number): void {
    this.notedLast = { note, index: undefined };
  }

  onLeaderPayload(note: number, index: number): void {
    this.notedLast = { note, index };
  }

  /** One part for every 20 texts. */
  snapshot(): SnapshotSource {
    const { index, term, texts } = this.#durable;
    const parts: Uint8Array[] = [];
    for (let at = 0; at < texts.length; at += 20) {
      parts.push(latin1Bytes(texts.slice(at, at + 20).map((text) => `${text}\n`).join("")));
    }
    let isReleased = false;
    this.openSourceCount++;
    return {
      index,
      term,
      head: latin1Bytes(`${index} ${term} ${parts.length}`),
      parts: parts.map((part) => part.length),
      read: (part, position, sizeBytes) => parts[part].subarray(position, position + sizeBytes),
      release: () => {
        if (!isReleased) this.openSourceCount--;
        isReleased = true;
      },
    };
  }

  receive(head: Uint8Array): SnapshotSink {
    const text = latin1Decode(head, 0, head.length);
    const [index, term, count] = text.split(" ").map(Number);
    const before = this.#incoming;
    const isSame = before !== undefined &&
      latin1Decode(before.head, 0, before.head.length) === text;
    const incoming = isSame
      ? before
      : { head, parts: Array.from({ length: count }, () => new Uint8Array(0)) };
    this.#incoming = incoming;
    return {
      received: incoming.parts.map((part) => part.length),
      write: (part, bytes) => {
        this.onReceive("write");
        incoming.parts[part] = Uint8Array.from([...incoming.parts[part], ...bytes]);
        this.receivedBytes += bytes.length;
        return Promise.resolve();
      },
      install: () => {
        this.onReceive("install");
        const all = incoming.parts.map((part) => latin1Decode(part, 0, part.length)).join("");
        this.#durable = { index, term, texts: all.split("\n").slice(0, -1) };
        this.#incoming = undefined;
        this.#restore();
        return Promise.resolve();
      },
      abort: () => {
        this.#incoming = undefined;
        return Promise.resolve();
      },
    };
  }

  #restore(): void {
    const { index, term, texts } = this.#durable;
    this.appliedIndex = this.durableIndex = index;
    this.appliedTerm = term;
    this.texts.splice(0, this.texts.length, ...texts);
  }
}
