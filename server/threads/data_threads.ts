/**
 * The further data threads of a process, as the first one sees them. Each is a Worker with a whole node
 * (`data_worker.ts`), and a member of the cluster. They talk as peers; the port between them only steers.
 *
 * They open once the first thread is open, which needs none of them. The start waits for each until it is open, or
 * until its first attempt to join has failed: without a majority, a new thread must not hold up the node.
 *
 * Invariant: if a thread fails, the process is told to end.
 *
 * @module
 */
import { fileURLToPath } from "node:url";
import {
  checkThreadCount,
  type MachineFolder,
  threadDirectory,
  threadName,
  threadsIn,
  tidyThread,
} from "../node/lifecycle.ts";
import type { Node } from "../node/mod.ts";
import type { Logger } from "../../storage/env/mod.ts";
import { type ClusterSetup, threadAddress } from "../config/cluster_settings.ts";
import { ConfigError, type ServerConfig, type Setting } from "../config/config.ts";
import type { Credentials } from "../config/credentials.ts";
import type { DataThread } from "../requests/context/context.ts";
import {
  closePort,
  errorOf,
  type PlainError,
  Port,
  type PortEnd,
  portEnds,
} from "../transport/thread_channels/port.ts";
import { isSetting } from "../config/settings.ts";

/** The first message to a thread. Each later one is its end of a port to a front. */
export interface ThreadStart {
  readonly end: PortEnd;
  readonly number: number;
  /** Those of the machine. */
  readonly settings: readonly Setting[];
}

/** All that a thread needs to open. */
export interface ThreadOpening {
  readonly setup: ClusterSetup;
  readonly credentials: Credentials;
  readonly apiUrl: string;
}

/** Dependencies of {@linkcode DataThreads}. */
export interface DataThreadsConfig extends MachineFolder {
  readonly config: ServerConfig;
  readonly setup: ClusterSetup;
  /** Set if the node has no peers. */
  readonly isAlone?: boolean;
  readonly logger: Logger;
  readonly closing: AbortSignal;
  onFatal(error: unknown): void;
}

const entry = new URL("./data_worker.ts", import.meta.url);

/** The further data threads; none by default. */
export class DataThreads {
  /** Set if a thread has closed without confirming that the archives have its writes. */
  isArchiveInDoubt = false;
  readonly #config: DataThreadsConfig;
  readonly #threads: (DataThread & { readonly worker: Worker })[] = [];
  #isStarted = false;

  /** Has the threads load their modules. @throws {StorageError} if data would be left out. @throws {ConfigError} */
  constructor(given: DataThreadsConfig) {
    const { config, setup, isAlone } = this.#config = given;
    const count = setup.machine === undefined ? config.number("dataThreads") : 1;
    if (count > 1 && isAlone === true) {
      throw new ConfigError(
        "invalid_config",
        "Cannot start data threads: the node has no peer listener",
      );
    }
    checkThreadCount(given, config.word("name"), count);
    if (count > 1) checkPermission();
    for (let number = 2; number <= count; number++) this.#threads.push(this.#spawn(number));
  }

  get all(): readonly DataThread[] {
    return this.#threads;
  }

  /** Opens them beside the first thread. @throws {Error} with a message of one line. */
  async open({ cluster }: Node, first: ThreadOpening & { readonly address: string }) {
    const { config, logger, closing } = this.#config;
    const name = config.word("name");
    for (const number of threadsIn(this.#config)) await tidyThread(this.#config, number);
    for (const member of cluster.members()) {
      const isOwn = this.#threads.some((thread) => thread.name === member.name);
      const found = isOwn && member.machine !== name
        ? `another member is named ${member.name}`
        : member.name === name && member.role !== "data" && this.#threads.length > 0
        ? `${name} has the role ${member.role}, and only data nodes support them`
        : undefined;
      if (found !== undefined) throw new Error(`Cannot start data threads: ${found}`);
      if (isOwn || member.machine !== name) continue;
      const advice = `put its directory back, or run: ankylo remove ${member.name}`;
      logger.log("warn", "data_thread_missing", { member: member.name, advice });
    }
    const stop = () => this.#threads.forEach(({ port }) => port.note("closing"));
    closing.addEventListener("abort", stop, { once: true });
    if (closing.aborted) stop();
    await Promise.all(this.#threads.map((thread) => this.#open(thread, first)));
    this.#isStarted = true;
  }

  /** Returns a front's ends of new ports to the threads that are open. Close them when the front ends. */
  connect(): PortEnd[] {
    return this.#threads.filter(({ waiting }) => waiting === undefined).map(({ worker }) => {
      const [near, far] = portEnds();
      worker.postMessage(far);
      return near;
    });
  }

  /** Has all use other tokens and certificates. Each has them before any later call. */
  renew(credentials: Credentials): void {
    for (const { port } of this.#threads) port.note("renew", credentials);
  }

  /** Has all hand their leaderships over and close, at once. @param archiveMs The time for the archives. */
  async close(archiveMs = 0): Promise<void> {
    await Promise.all(
      this.#threads.map(async ({ port, worker }) => {
        // One that has failed is told of already.
        const isInDoubt = await port.call("close", archiveMs).catch((error) =>
          void (port.isClosed || this.#config.onFatal(error))
        );
        if (isInDoubt === true) this.isArchiveInDoubt = true;
        port.close();
        worker.terminate();
      }),
    );
  }

  #spawn(number: number) {
    const { config, logger, onFatal } = this.#config;
    const name = threadName(config.word("name"), number);
    const [near, far] = portEnds();
    const worker = new Worker(entry, { type: "module", name });
    const fail = ({ message }: Pick<Error, "message">) => {
      onFatal(new Error(`${name}: ${message}`));
      closePort(near);
    };
    worker.onmessage = ({ data }: MessageEvent<PlainError>) => fail(errorOf(data));
    worker.onerror = (event) => {
      event.preventDefault();
      fail(event);
    };
    worker.postMessage({ end: far, number, settings: config.settings } satisfies ThreadStart);
    const port = new Port(near, onFatal);
    port.handle("log", (line: Parameters<Logger["log"]>) => logger.log(...line));
    return {
      name,
      number,
      worker,
      port,
      waiting: "opening the data directory",
    };
  }

  #open(thread: DataThread, first: ThreadOpening & { readonly address: string }): Promise<void> {
    const { name, number, port } = thread;
    const { peerListen, peerAdvertise } = first.setup;
    const setup: ClusterSetup = {
      ...first.setup,
      peerListen: threadAddress(peerListen, number),
      peerAdvertise: peerAdvertise && threadAddress(peerAdvertise, number),
      founders: undefined,
      join: first.address,
      layout: {},
      machine: this.#config.config.word("name"),
    };
    return new Promise((resolve, reject) => {
      port.handle("waiting", (why: string) => {
        thread.waiting = why;
        resolve();
      });
      port.call("open", { ...first, setup }).then(() => {
        thread.waiting = undefined;
        resolve();
      }, (cause) => {
        const error = new Error(`${name}: ${cause.message}`, { cause });
        if (this.#isStarted && !this.#config.closing.aborted) this.#config.onFatal(error);
        reject(error);
      });
    });
  }
}

/** Returns the settings of a further thread from those of its machine. */
export function threadSettings({ settings, number }: ThreadStart): Setting[] {
  return settings.map((setting) => {
    const { field, value } = setting;
    if (isSetting(field, "name")) return { ...setting, value: threadName(String(value), number) };
    if (isSetting(field, "dataDir")) {
      return { ...setting, value: threadDirectory(String(value), number) };
    }
    return isSetting(field, "follow") ? { ...setting, value: undefined } : setting;
  });
}

function checkPermission(): void {
  if (entry.protocol !== "file:") return;
  const path = fileURLToPath(entry);
  if (Deno.permissions.querySync({ name: "read", path }).state === "granted") return;
  const advice = "`serve --print-command` prints the required permissions";
  const message = `Cannot start data threads: the process may not read ${path}; ${advice}`;
  throw new ConfigError("invalid_config", message);
}
