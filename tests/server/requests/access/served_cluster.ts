/**
 * Nodes in virtual time, each with its application, and with a token `root` from a flag.
 *
 * @module
 */
import { type AppConfig, appConfig } from "../../../../server/requests/context/context.ts";
import type { Right } from "../../../../server/node/mod.ts";
import { latin1Decode, silentLogger } from "../../../../storage/env/mod.ts";
import type { ArchivedCluster } from "../../backup/archive_fixture.ts";
import { type Application, application } from "../../../support/server/application.ts";
import { idleNode } from "../../../support/server/harness.ts";
import { grant } from "./made_tokens.ts";

/** A request. */
export interface Asked {
  readonly method?: string;
  readonly path: string;
  /** Bytes go as they are, all else as JSON. */
  readonly body?: unknown;
  readonly headers?: Readonly<Record<string, string>>;
  /** The node that is asked; `a` by default. */
  readonly node?: string;
  /** For an answer without an end: runs once it has begun. */
  meanwhile?(): Promise<unknown>;
  /** For an answer without an end: tells whether enough of it has come. */
  isEnough?(text: string): boolean;
}

/** An answer that was read. */
export interface Answered {
  readonly status: number;
  readonly headers: Headers;
  readonly isCut: boolean;
  /** One character a byte. */
  readonly text: string;
  /** Undefined unless the answer is one value of JSON. */
  readonly body: ReturnType<JSON["parse"]>;
}

/** The applications of a cluster. It closes the cluster too. */
export class ServedCluster {
  readonly cluster: ArchivedCluster;
  readonly #closing = new AbortController();
  readonly #doors = new Map<string, Application["handle"]>();

  /** @param options.hasRealNodes Lets the routes of maintenance reach the nodes. */
  constructor(
    cluster: ArchivedCluster,
    given: Partial<AppConfig> = {},
    { hasRealNodes = false } = {},
  ) {
    this.cluster = cluster;
    const tokens = [{ name: "root", token: "ank_root_secret" }];
    for (const [nodeName, { node, clock }] of cluster.members) {
      const { handle } = application({
        ...{ database: node.database, cluster: node.cluster, peers: node.peers },
        node: hasRealNodes ? Object.assign(node, { scratch: idleNode().scratch }) : idleNode(),
        ...{ clock, logger: silentLogger, closing: this.#closing.signal },
        config: appConfig({ nodeName, tokens, ...given }),
        onFatal(error) {
          throw error;
        },
      });
      this.#doors.set(nodeName, handle);
    }
  }

  /** Makes a token, and waits until every node knows it. */
  async grant(name: string, rights: Readonly<Record<string, Right["can"]>>): Promise<void> {
    const { cluster } = this;
    await grant(cluster.member(), { name }, rights);
    await cluster.until(() =>
      cluster.members.values().every(({ node }) =>
        node.cluster.access.tokens.all.some(({ id }) => id === name)
      )
    );
  }

  /** Sends a request with the token of a name, and lets time pass until it is answered. */
  send(name: string, asked: Asked): Promise<Answered> {
    const { scheduler } = this.cluster.world;
    return this.#request(name, asked, (work, msMax) => scheduler.until(work, msMax));
  }

  /** As `send`, but the caller lets the time pass. */
  start(name: string, asked: Asked): Promise<Answered> {
    return this.#request(name, asked, (work) => work);
  }

  async #request(
    name: string,
    asked: Asked,
    until: <Result>(work: Promise<Result>, msMax?: number) => Promise<Result>,
  ): Promise<Answered> {
    const { method, path, body: given, node = "a" } = asked;
    const request = new Request(`http://127.0.0.1${path}`, {
      method,
      body: given instanceof Uint8Array ? given.slice() : JSON.stringify(given),
      headers: {
        authorization: `Bearer ank_${name}_secret`,
        ...given !== undefined && { "content-type": "application/json" },
        ...asked.headers,
      },
    });
    const door = this.#doors.get(node);
    if (door === undefined) throw new Error(`There is no node ${node}`);
    const response = await until(Promise.resolve(door(request)));
    const { status, headers, ok } = response;
    if (ok) await asked.meanwhile?.();
    let text = "";
    await until(
      (async () => {
        for await (const bytes of response.body ?? []) {
          text += latin1Decode(bytes, 0, bytes.length);
          if (ok && asked.isEnough?.(text)) break;
        }
      })(),
      20_000,
    );
    const isJson = /[/+]json$/.test(headers.get("content-type") ?? "") && text !== "";
    const isCut = headers.get("ankylo-cut") === "true";
    return { status, headers, isCut, text, body: isJson ? JSON.parse(text) : undefined };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#closing.abort();
    await this.cluster[Symbol.asyncDispose]();
  }
}

/** Returns the events of a watch, without those of progress. */
export function eventsIn(text: string): ReturnType<JSON["parse"]>[] {
  return [...text.matchAll(/^event: (\w+)\n(?:id: .*\n)?data: (.*)$/gm)]
    .filter(([, kind]) => kind !== "progress")
    .map(([, kind, data]) => ({ kind, ...JSON.parse(data) }));
}

/** Tells whether a watch has told all up to a versionstamp. */
export function hasTold(text: string, versionstamp: string): boolean {
  const ids = [...text.matchAll(/^id: (.*)$/gm)];
  return text.endsWith("\n\n") && ids.some(([, id]) => id >= versionstamp);
}
