/**
 * The shape of an example, and the parts that several examples share.
 *
 * @module
 */

/** A request and its response. */
export interface Example {
  /** Path and query. */
  readonly url: string;
  /** A string stands for raw bytes, here and in `response`. */
  readonly body?: string | object;
  /** Omitted for pages, assets and binary messages. */
  readonly response?: string | object;
}

/** Examples by operation. */
export type Examples = Readonly<Record<string, Example>>;

export const versionstamp = "0006639c0fafe4110000";

export function startedJob(kind: string, parameters: object): object {
  return {
    id: "node1-1798371791",
    kind,
    parameters,
    state: "running",
    startedAt: "2026-12-27T11:43:10.120Z",
    finishedAt: null,
    progress: null,
    result: null,
    reason: null,
  };
}
