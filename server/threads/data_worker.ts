/**
 * A further data thread: a node with the whole application, which only peers and fronts reach.
 *
 * A thread that the cluster does not take yet asks on and on. So the node runs, and an operator can mend the cause.
 *
 * @module
 */
import { tidyThread } from "../node/lifecycle.ts";
import {
  DenoDisk,
  DescriptorReserve,
  type Logger,
  onBrokenInvariant,
} from "../../storage/env/mod.ts";
import { assemble, type Assembly } from "../assemble.ts";
import { readArchives } from "../config/archive_settings.ts";
import { ServerConfig, type Setting } from "../config/config.ts";
import type { Credentials } from "../config/credentials.ts";
import { type ThreadOpening, threadSettings, type ThreadStart } from "./data_threads.ts";
import { serveMachine } from "../requests/context/machine.ts";
import { tracing } from "../telemetry/tracing.ts";
import { plainError, Port, type PortEnd } from "../transport/thread_channels/port.ts";

const scope = globalThis as unknown as Pick<Worker, "onmessage" | "postMessage">;
const closing = new AbortController();
const reserveCount = 16;
let assembly: Assembly | undefined;

tracing?.restrictRuntimeSpans();
onBrokenInvariant(onFatal);
// The runtime would print the error first, and wait for the reader of stderr.
for (const kind of ["error", "unhandledrejection"] as const) {
  globalThis.addEventListener(kind, (event) => {
    event.preventDefault();
    onFatal("reason" in event ? event.reason : event.error);
  });
}

scope.onmessage = ({ data }: MessageEvent<ThreadStart>) => {
  scope.onmessage = ({ data }: MessageEvent<PortEnd>) => assembly?.serve(new Port(data, onFatal));
  serve(data);
};

function onFatal(error: unknown): void {
  scope.postMessage(plainError(error));
  // Nothing may be acknowledged while the first thread is on its way to end the process.
  close();
}

function serve(start: ThreadStart): void {
  const port = new Port(start.end, onFatal);
  const config = configOf(threadSettings(start));
  const logger = threadLogger(config, port);
  const dataDirectory = configOf(start.settings).word("dataDir");
  const machine = { disk: new DenoDisk(), logger, dataDirectory };
  const reserve = new DescriptorReserve(reserveCount);
  let renewed: Credentials | undefined;
  let opening: Promise<void> | undefined;

  const open = async ({ setup, credentials, apiUrl }: ThreadOpening) => {
    reserve.fill(dataDirectory);
    setInterval(() => reserve.fill(dataDirectory), 1_000);
    while (assembly === undefined) {
      let hasWaited = false;
      assembly = await assemble({
        ...{ config, setup, reserve, onFatal, parts: { logger }, closing: closing.signal },
        credentials: renewed ?? credentials,
        archives: readArchives(config),
        advertisedUrl: () => apiUrl,
        onWaiting: (why) => {
          hasWaited = true;
          port.note("waiting", why);
        },
      }).catch(async (error) => {
        if (error?.code !== "refused") throw error;
        // It may have heard only now that it was removed.
        if (!hasWaited && !await tidyThread(machine, start.number)) throw error;
        return undefined;
      });
    }
    serveMachine(port, assembly.requests.context);
    if (renewed !== undefined) assembly.renew(renewed);
  };
  port.handle("open", (given: ThreadOpening) => opening = open(given));
  port.handle("renew", (credentials: Credentials) => {
    renewed = credentials;
    assembly?.renew(credentials);
  });
  port.handle("closing", () => closing.abort());
  port.handle("close", async (archiveMs: number) => {
    closing.abort();
    await opening?.catch(() => {});
    if (assembly === undefined) return false;
    const { requests, clock } = assembly;
    const deadlineMs = clock.monotonicMs() + archiveMs;
    await Promise.race([requests.idle(), clock.sleep(config.number("handOver"))]);
    await assembly.close(Math.max(0, deadlineMs - clock.monotonicMs()));
    return assembly.isArchiveInDoubt();
  });
}

function threadLogger(config: ServerConfig, port: Port): Logger {
  return {
    log(level, event, fields) {
      // The first thread tells of those.
      if (event === "cluster_event") return;
      port.note("log", [level, event, { thread: config.word("name"), ...fields }]);
    },
  };
}

function configOf(settings: readonly Setting[]): ServerConfig {
  return new ServerConfig(new Map(settings.map((setting) => [setting.field.name, setting])));
}
