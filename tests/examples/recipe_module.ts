/**
 * Loads the code of docs/recipes.md and docs/examples/jobs.md as a module.
 *
 * @module
 */
import { pathToFileURL } from "node:url";
import type {
  Change,
  Client,
  Duration,
  HeldLock,
  LockOptions,
  QueueWorker,
} from "../../client/mod.ts";
import { recipesCode } from "../support/manual_code.ts";

/** The target of `follow`. */
export interface Copy {
  loadCursor(): Promise<string | undefined>;
  saveCursor(cursor: string | undefined): Promise<void>;
  apply(change: Change): Promise<void>;
  clear(): Promise<void>;
}

export interface Order {
  readonly id: string;
  readonly item: string;
  readonly quantity: number;
}

export interface AccountEvent {
  readonly account: string;
}

export interface Schedule {
  readonly queue: string;
  readonly attempts?: number;
  next(after: Date): Date;
}

/** The exports of the page. */
export interface Recipes {
  follow(db: Client, prefix: string, copy: Copy, signal: AbortSignal): Promise<void>;
  signIn(db: Client, user: string, idle?: Duration): Promise<string>;
  resume(db: Client, id: string, idle?: Duration): Promise<object | undefined>;
  setTheme(db: Client, id: string, theme: string): Promise<void>;
  signOut(db: Client, id: string): Promise<void>;
  admit(db: Client, caller: string, limit?: number, window?: Duration): Promise<boolean>;
  buy(db: Client, order: Order): Promise<boolean>;
  createAccount(db: Client, id: string, email: string): Promise<void>;
  relay(db: Client, send: (event: AccountEvent, eventId: string) => Promise<void>): QueueWorker;
  saveArticle(db: Client, id: string, text: string): Promise<void>;
  indexArticles(db: Client, index: (id: string, text?: string) => Promise<void>): QueueWorker;
  readonly monthlyReport: Schedule;
  planNext(db: Client, schedule: Schedule, now?: Date): Promise<Date>;
  startPlanner(
    db: Client,
    schedule: Schedule,
    onError: (error: unknown) => void,
  ): () => Promise<void>;
  cancelOrder(db: Client, id: string): Promise<boolean>;
  campaign(
    db: Client,
    lead: (lock: HeldLock) => Promise<void>,
    options: LockOptions & { signal: AbortSignal; onError: (error: unknown) => void },
  ): Promise<void>;
  assignTask(db: Client, lock: HeldLock, task: string, worker: string): Promise<void>;
}

const root = new URL("../../", import.meta.url);

/** Returns the recipes' code, with imports from this checkout. */
export function recipesSource(): string {
  return recipesCode().replaceAll(/"ankylo[-\/]client"/g, `"${new URL("client/mod.ts", root)}"`);
}

/** Imports TypeScript from a temporary file, after `check` has accepted that. */
export async function importSource<Module>(
  source: string,
  check?: (path: string) => Promise<void>,
): Promise<Module> {
  const path = await Deno.makeTempFile({ suffix: ".ts" });
  try {
    await Deno.writeTextFile(path, source);
    await check?.(path);
    return await import(pathToFileURL(path).href);
  } finally {
    await Deno.remove(path);
  }
}
