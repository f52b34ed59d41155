/**
 * Loads undici when the first request needs it.
 *
 * `Pool` and `buildConnector` are imported from their own files. The package's entry point takes three times as long
 * to load and installs a dispatcher for the program's own `fetch`, and Bun replaces it with a stub.
 *
 * @module
 */
import { AnkyloError } from "../../core/errors.ts";
import { hideForbiddenVariables } from "./permissions.ts";

/** The parts of undici that are used. Its own declarations need `@types/node`. */
export interface Undici {
  readonly Pool: new (origin: string, options: object) => Pool;
  readonly buildConnector: (options: object) => Connector;
}

export interface Pool {
  readonly stats: { readonly size: number };
  dispatch(request: object, handler: Handler): void;
  close(done: () => void): void;
}

export type Connector = (target: object, done: (error?: Error, socket?: Socket) => void) => Socket;

export interface Socket {
  destroy(error: Error): void;
}

/** Receives the events of one request. */
export interface Handler {
  /** Called when there is a connection, before anything is sent. */
  onRequestStart(controller: Controller): void;
  onResponseStart(controller: Controller, status: number, fields: Fields): void;
  onResponseData(controller: Controller, chunk: Uint8Array): void;
  onResponseEnd(): void;
  onResponseError(controller: Controller | undefined, cause: unknown): void;
}

export interface Controller {
  abort(reason: Error): void;
  pause(): void;
  resume(): void;
}

/** Response headers by lowercase name. */
export type Fields = Readonly<Record<string, string | string[] | undefined>>;

/** Set when `loadUndici` has finished. */
export let undici: Undici | undefined;
let loading: Promise<void> | undefined;

/** @throws {AnkyloError} `invalid`. */
export function loadUndici(): Promise<void> {
  return loading ??= load();
}

async function load(): Promise<void> {
  try {
    hideForbiddenVariables();
    const pool = await import("npm:undici@8.14.1/lib/dispatcher/pool.js");
    const connect = await import("npm:undici@8.14.1/lib/core/connect.js");
    undici = { Pool: pool.default, buildConnector: connect.default } as unknown as Undici;
  } catch (cause) {
    const advice = "Install it, leave it out of your bundle, or pass the fetch option";
    throw new AnkyloError("invalid", `Cannot load undici: ${cause}. ${advice}`, undefined, cause);
  }
}
