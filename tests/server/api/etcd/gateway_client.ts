/**
 * A client of the JSON gateway whose keys and values are text.
 *
 * @module
 */
import type { Json } from "../../../conformance/caller.ts";

const byteFields = new Set(["key", "range_end", "value"]);

export const toJson = (body: object): string =>
  JSON.stringify(body, (name, value) => byteFields.has(name) ? btoa(value) : value);
export const fromJson = (text: string): Json =>
  JSON.parse(text, (name, value) => byteFields.has(name) ? atob(value) : value);

/** Returns the fields that select a prefix. */
export function prefix(key: string): { key: string; range_end: string } {
  return {
    key,
    range_end: key.slice(0, -1) + String.fromCharCode(key.charCodeAt(key.length - 1) + 1),
  };
}

/** The calls of one token to one node. */
export class Gateway {
  readonly url: string;
  readonly #headers: Record<string, string>;

  constructor(url: string, token?: string) {
    this.url = url;
    this.#headers = token === undefined ? {} : { authorization: token };
  }

  /** Returns the response, or its error as `{ code, message }`. */
  async call(path: string, body: object | string = {}): Promise<Json> {
    const text = typeof body === "string" ? body : toJson(body);
    const response = await fetch(`${this.url}/v3/${path}`, {
      method: "POST",
      body: text,
      headers: this.#headers,
    });
    const result = fromJson(await response.text());
    return response.ok ? result : { code: result.code, message: result.message };
  }

  /** Returns the revision of a put. */
  async put(key: string, value = "v", fields: object = {}): Promise<number> {
    const result = await this.call("kv/put", { key, value, ...fields });
    if (result.header === undefined) throw new Error(`Cannot put ${key}: ${result.message}`);
    return Number(result.header.revision);
  }

  /** Returns the creation revision and the version of a key. */
  async counters(key: string): Promise<number[]> {
    const { kvs = [] } = await this.call("kv/range", { key });
    return kvs.flatMap((kv: Json) => [Number(kv.create_revision), Number(kv.version)]);
  }

  /** Sends the messages of a stream at once, and returns its responses. */
  async stream(path: string, ...messages: object[]): Promise<Responses> {
    const body = messages.map(toJson).join("\n");
    return new Responses(
      await fetch(`${this.url}/v3/${path}`, { method: "POST", body, headers: this.#headers }),
    );
  }
}

/** The responses of a stream. */
export class Responses {
  readonly #reader: ReadableStreamDefaultReader<Uint8Array> | undefined;
  #text = "";

  constructor({ body }: Response) {
    this.#reader = body?.getReader();
  }

  /** Returns the next one; undefined at the end. Rejects with the `code` and `message` of a failure. */
  async next(): Promise<Json> {
    while (!this.#text.includes("\n")) {
      const chunk = await this.#reader?.read();
      if (chunk?.value === undefined) return undefined;
      this.#text += new TextDecoder().decode(chunk.value);
    }
    const [line] = this.#text.split("\n", 1);
    this.#text = this.#text.slice(line.length + 1);
    const { result, error } = fromJson(line);
    if (error === undefined) return result;
    throw Object.assign(new Error(error.message), { code: error.grpc_code });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#reader?.cancel().catch(() => {});
  }
}
