/**
 * Requests to a real node for the tests of patches. Bodies are text, so that numbers keep their digits.
 *
 * @module
 */
import { equal } from "node:assert/strict";
import { mergeType, patchType } from "../../../../../server/formats/forms.ts";
import { withApp } from "../../../../support/server/real_node.ts";
import { MemoryDisk } from "../../../../support/storage/memory_disk.ts";
import { storingHeaders } from "../../../../support/server/stored_values.ts";

type Headers = Record<string, string>;

/** A response that was read. */
export interface Reply {
  readonly status: number;
  readonly headers: Response["headers"];
  readonly text: string;
  /** Empty unless the response is JSON. */
  readonly json: Record<string, unknown>;
}

/** Calls the API through a function like `fetch`. */
export class PatchClient {
  readonly #fetch: (url: string, init: RequestInit) => Response | Promise<Response>;

  constructor(fetch: (url: string, init: RequestInit) => Response | Promise<Response>) {
    this.#fetch = fetch;
  }

  async send(method: string, path: string, init: RequestInit = {}): Promise<Reply> {
    const response = await this.#fetch(`http://127.0.0.1/v1/${path}`, { ...init, method });
    const text = new TextDecoder("utf-8", { ignoreBOM: true }).decode(await response.bytes());
    const { status, headers } = response;
    try {
      return { status, headers, text, json: JSON.parse(text) };
    } catch {
      return { status, headers, text, json: {} };
    }
  }

  async put(path: string, body: BodyInit, type = "application/json"): Promise<Reply> {
    const reply = await this.send("PUT", `kv/${path}`, {
      body,
      headers: storingHeaders(body, type),
    });
    equal(reply.status, 200, reply.text);
    return reply;
  }

  get(key: string): Promise<Reply> {
    return this.send("GET", `kv/${key}`);
  }

  merge(key: string, body: string, headers: Headers = {}): Promise<Reply> {
    return this.send("PATCH", `kv/${key}`, {
      body,
      headers: { "content-type": mergeType, ...headers },
    });
  }

  patch(key: string, operations: unknown, headers: Headers = {}): Promise<Reply> {
    return this.merge(key, textOf(operations), { "content-type": patchType, ...headers });
  }

  post(path: string, body: unknown, headers: Headers = {}): Promise<Reply> {
    return this.send("POST", path, {
      body: textOf(body),
      headers: { "content-type": "application/json", ...headers },
    });
  }

  mutate(...mutations: object[]): Promise<Reply> {
    return this.post("txn", { mutations });
  }
}

/** Opens a node and calls `use` with its client. */
export function withClient(
  use: (client: PatchClient) => Promise<void>,
  shardCount = 1,
): Promise<void> {
  return withApp(
    new MemoryDisk(),
    (app) => use(new PatchClient((url, init) => app.request(url, init))),
    shardCount,
  );
}

function textOf(body: unknown): string {
  return typeof body === "string" ? body : JSON.stringify(body);
}
