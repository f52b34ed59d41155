/**
 * Protocols of the load generator: requests as ready bytes, and the end of an answer.
 *
 * Requests are made once per connection and only their key digits change, so that the generator
 * costs as little as it can and the same for every server.
 *
 * @module
 */
import { latin1Bytes } from "../../storage/env/mod.ts";

/** Servers that can be a cluster. */
export type ClusterName = "ankylo" | "etcd";

/** The key-value stores that are compared. */
export type StoreName = ClusterName | "redis";

/** The servers that can be loaded. `bare` is a minimal HTTP server in front of an embedded store. */
export type PeerName = StoreName | "bare" | "postgres";

/** An operation that a connection repeats. */
export type Operation =
  | { readonly kind: "put"; readonly valueSizeBytes: number }
  | { readonly kind: "get" }
  | { readonly kind: "scan"; readonly limit: number }
  /** Asks with one of the arguments, by the number of the key. The text is the start of a URL, or SQL with `$1`. */
  | { readonly kind: "query"; readonly text: string; readonly arguments: readonly string[] }
  /** Of ours: always the same request. @param line Its method and path. */
  | { readonly kind: "json"; readonly line: string; readonly body: string }
  /** Sets several keys at once. */
  | { readonly kind: "transaction"; readonly keyCount: number; readonly valueSizeBytes: number };

/** Makes the bytes of one request for a key number. What it returns is good until the next call. */
export type RequestMaker = (keyNumber: number) => Uint8Array;

/** The size of the values where nothing else is said. */
export const valueSizeBytes = 256;

const keyDigits = 12;
const encoder = new TextEncoder();

/** Returns the text of a key: 18 bytes, so that base64 has no padding. */
export function keyText(keyNumber: number): string {
  return `bench/${String(keyNumber).padStart(keyDigits, "0")}`;
}

/** Returns a maker of requests in the server's own protocol. @param token Ankylo's access token. */
export function requestMaker(peer: PeerName, operation: Operation, token?: string): RequestMaker {
  switch (peer) {
    case "ankylo":
    case "bare":
      return ankyloRequests(operation, token);
    case "etcd":
      return etcdRequests(operation);
    case "redis":
      return redisRequests(operation);
    case "postgres":
      return postgresRequests(operation);
  }
}

/** A value that does not compress to nothing. */
export function valueText(sizeBytes: number): string {
  let text = "";
  let state = 88_172_645;
  while (text.length < sizeBytes) {
    state = (Math.imul(state, 1_103_515_245) + 12_345) >>> 0;
    text += state.toString(36);
  }
  return text.slice(0, sizeBytes);
}

function ankyloRequests(operation: Operation, token?: string): RequestMaker {
  const authorization = token === undefined ? "" : `Authorization: Bearer ${token}\r\n`;
  const head = `HTTP/1.1\r\nHost: localhost\r\n${authorization}`;
  switch (operation.kind) {
    case "json": {
      const { line, body } = operation;
      const bytes = encoder.encode(
        `${line} ${head}Content-Type: application/json\r\n` +
          `Content-Length: ${body.length}\r\n\r\n${body}`,
      );
      return () => bytes;
    }
    case "query":
      return (keyNumber) =>
        encoder.encode(
          `GET ${operation.text}${operation.arguments[keyNumber]} ${head}\r\n`,
        );
    case "put": {
      const value = valueText(operation.valueSizeBytes);
      return patched(
        (key) =>
          `PUT /v1/kv/${key} ${head}Content-Length: ${value.length}\r\n\r\n` +
          value,
      );
    }
    case "get":
      return patched((key) => `GET /v1/kv/${key} ${head}\r\n`);
    case "scan": {
      const { limit } = operation;
      return (keyNumber) =>
        encoder.encode(
          `GET /v1/kv?start=${keyText(keyNumber)}&end=${keyText(keyNumber + limit)}` +
            `&limit=${limit} ${head}\r\n`,
        );
    }
    case "transaction": {
      const value = valueText(operation.valueSizeBytes);
      return (keyNumber) => {
        const mutations = keysOf(keyNumber, operation).map((key) => ({ op: "set", key, value }));
        return encoder.encode(post("/v1/txn", JSON.stringify({ mutations }), authorization));
      };
    }
  }
}

function post(path: string, body: string, headers = ""): string {
  return `POST ${path} HTTP/1.1\r\nHost: localhost\r\n${headers}Content-Type: application/json\r\n` +
    `Content-Length: ${body.length}\r\n\r\n${body}`;
}

/** Returns the keys of a transaction. */
function keysOf(keyNumber: number, { keyCount }: { readonly keyCount: number }): string[] {
  return Array.from({ length: keyCount }, (_, index) => `${keyText(keyNumber)}/${index}`);
}

function etcdRequests(operation: Operation): RequestMaker {
  switch (operation.kind) {
    case "put": {
      const value = btoa(valueText(operation.valueSizeBytes));
      return (keyNumber) =>
        encoder.encode(
          post("/v3/kv/put", `{"key":"${btoa(keyText(keyNumber))}","value":"${value}"}`),
        );
    }
    case "get":
      return (keyNumber) =>
        encoder.encode(post("/v3/kv/range", `{"key":"${btoa(keyText(keyNumber))}"}`));
    case "scan": {
      const { limit } = operation;
      // Without a bound etcd counts every key behind the first.
      return (keyNumber) =>
        encoder.encode(post(
          "/v3/kv/range",
          `{"key":"${btoa(keyText(keyNumber))}","range_end":"${btoa(keyText(keyNumber + limit))}"}`,
        ));
    }
    case "transaction": {
      const value = btoa(valueText(operation.valueSizeBytes));
      return (keyNumber) => {
        const success = keysOf(keyNumber, operation)
          .map((key) => ({ requestPut: { key: btoa(key), value } }));
        return encoder.encode(post("/v3/kv/txn", JSON.stringify({ success })));
      };
    }
    default:
      throw new Error("etcd has no indexes");
  }
}

function redisRequests(operation: Operation): RequestMaker {
  const text = (...words: string[]) =>
    `*${words.length}\r\n` + words.map((word) => `$${word.length}\r\n${word}\r\n`).join("");
  switch (operation.kind) {
    case "put": {
      const value = valueText(operation.valueSizeBytes);
      return patched((key) => text("SET", key, value));
    }
    case "get":
      return patched((key) => text("GET", key));
    case "scan":
      throw new Error("Cannot scan Redis: it has no ordered keys");
    case "transaction":
      throw new Error("Redis is not loaded with transactions");
    default:
      throw new Error("Redis has no indexes");
  }
}

/** Returns the requests with which a connection begins. */
export function greetings(peer: PeerName, operation: Operation): Uint8Array[] {
  if (peer !== "postgres" || operation.kind !== "query") return [];
  return [
    // Protocol 3.0.
    postgresMessage("", "\0\x03\0\0user\0postgres\0\0"),
    // Prepares the statement `q`.
    postgresMessage("P", `q\0${operation.text}\0\0\0`) + postgresMessage("S", ""),
  ].map(latin1Bytes);
}

/** Bind, Execute and Sync, with argument and rows as text. */
function postgresRequests(operation: Operation): RequestMaker {
  if (operation.kind !== "query") throw new Error("PostgreSQL is loaded with queries only");
  return (keyNumber) => {
    const argument = operation.arguments[keyNumber];
    return latin1Bytes(
      postgresMessage("B", `\0q\0\0\0\0\x01${u32Text(argument.length)}${argument}\0\0`) +
        postgresMessage("E", `\0${u32Text(0)}`) + postgresMessage("S", ""),
    );
  };
}

function postgresMessage(type: string, body: string): string {
  return type + u32Text(4 + body.length) + body;
}

function u32Text(number: number): string {
  return String.fromCharCode(...[24, 16, 8, 0].map((shift) => number >>> shift & 0xff));
}

/** Encodes a request once and writes only the digits of the key anew. */
function patched(build: (key: string) => string): RequestMaker {
  const first = build(keyText(0));
  const bytes = encoder.encode(first);
  const at = first.indexOf(keyText(0)) + "bench/".length;
  return (keyNumber) => {
    let rest = keyNumber;
    for (let digit = at + keyDigits - 1; digit >= at; digit--) {
      bytes[digit] = 48 + rest % 10;
      rest = Math.floor(rest / 10);
    }
    return bytes;
  };
}

/** Reads answers piece by piece. One request is in flight at a time. */
export interface AnswerReader {
  /** Takes what arrived; returns whether the answer is whole, and then begins the next. */
  take(bytes: Uint8Array): boolean;
  /** Set if the last whole answer was a success. */
  readonly isSuccess: boolean;
  /** The bytes of the last whole answer. */
  readonly sizeBytes: number;
}

/** Returns a reader of answers in the server's own protocol. */
export function answerReader(peer: PeerName): AnswerReader {
  if (peer === "postgres") return new PostgresReader();
  return peer === "redis" ? new RedisReader() : new HttpReader();
}

const decoder = new TextDecoder("latin1");

/** HTTP/1.1 with a content length or in chunks. */
class HttpReader implements AnswerReader {
  isSuccess = false;
  sizeBytes = 0;
  #taken = 0;
  #head = "";
  /** Of the whole answer; undefined while the head is not whole, Infinity where it is in chunks. */
  #sizeBytesWanted: number | undefined;
  #tail = "";

  take(bytes: Uint8Array): boolean {
    this.#taken += bytes.length;
    if (this.#sizeBytesWanted === undefined && !this.#readHead(bytes)) return false;
    if (this.#sizeBytesWanted === Infinity) {
      this.#tail = (this.#tail + decoder.decode(bytes.subarray(-5))).slice(-5);
      if (this.#tail !== "0\r\n\r\n") return false;
    } else if (this.#taken < (this.#sizeBytesWanted ?? Infinity)) return false;
    this.sizeBytes = this.#taken;
    this.#taken = 0;
    this.#head = "";
    this.#tail = "";
    this.#sizeBytesWanted = undefined;
    return true;
  }

  #readHead(bytes: Uint8Array): boolean {
    this.#head += decoder.decode(bytes.length > 4_096 ? bytes.subarray(0, 4_096) : bytes);
    const end = this.#head.indexOf("\r\n\r\n");
    if (end < 0) return false;
    this.isSuccess = this.#head.startsWith("20", 9);
    const length = /\r\ncontent-length: *(\d+)/i.exec(this.#head)?.[1];
    this.#sizeBytesWanted = length === undefined ? Infinity : end + 4 + Number(length);
    return true;
  }
}

/** Messages of a type, a length of 4 bytes and a body, up to ReadyForQuery. */
class PostgresReader implements AnswerReader {
  isSuccess = false;
  sizeBytes = 0;
  #taken = 0;
  #hasFailed = false;
  #type = "";
  /** Bytes of type and length that have come. */
  #headCount = 0;
  /** The length while it comes; then the bytes of the body that are still to come. */
  #rest = 0;

  take(bytes: Uint8Array): boolean {
    this.#taken += bytes.length;
    for (let at = 0; at < bytes.length;) {
      if (this.#headCount === 5) {
        const count = Math.min(this.#rest, bytes.length - at);
        this.#rest -= count;
        at += count;
      } else if (this.#headCount++ === 0) this.#type = String.fromCharCode(bytes[at++]);
      else this.#rest = this.#rest * 256 + bytes[at++] - (this.#headCount === 5 ? 4 : 0);
      if (this.#headCount < 5 || this.#rest > 0) continue;
      this.#headCount = 0;
      this.#hasFailed ||= this.#type === "E";
    }
    if (this.#type !== "Z" || this.#headCount > 0) return false;
    this.isSuccess = !this.#hasFailed;
    this.sizeBytes = this.#taken;
    this.#taken = 0;
    this.#hasFailed = false;
    return true;
  }
}

/** RESP: a simple string, an error or a bulk string. */
class RedisReader implements AnswerReader {
  isSuccess = false;
  sizeBytes = 0;
  #text = "";

  take(bytes: Uint8Array): boolean {
    this.#text += decoder.decode(bytes);
    const lineEnd = this.#text.indexOf("\r\n");
    if (lineEnd < 0) return false;
    const kind = this.#text[0];
    if (kind === "$") {
      const length = Number(this.#text.slice(1, lineEnd));
      if (length >= 0 && this.#text.length < lineEnd + 2 + length + 2) return false;
      this.isSuccess = length >= 0;
    } else {
      this.isSuccess = kind === "+";
    }
    this.sizeBytes = this.#text.length;
    this.#text = "";
    return true;
  }
}
