/**
 * A connection to Redis whose replies are bytes, and whose failures are errors of the command.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { isIP } from "node:net";
import type * as Redis from "npm:@redis/client@6.4.0";
import { CliError, usageError } from "../support/cli_error.ts";
import { certificateAdvice } from "../support/network_error.ts";
import { rootCauseOf, serverAddressOf } from "./server_address.ts";
import type { SourceContext } from "./source.ts";

export interface RedisConnection {
  /** Concurrent commands are pipelined. */
  command<Reply>(...args: (string | Buffer)[]): Promise<Reply>;
  close(): void;
}

const timeoutMs = 30_000;

/** Connects, authenticates and selects the database. */
export async function connectRedis(url: URL, context: SourceContext): Promise<RedisConnection> {
  const address = serverAddressOf(url, { port: 6379, hasServerName: true });
  const { port, user, tls } = address;
  const database = /^\/?(\d*)\/?$/.exec(url.pathname)?.[1];
  if (database === undefined) {
    throw usageError("The path of a Redis URL is a database number: select keys with --prefix");
  }
  const password = address.password || context.environment("REDISCLI_AUTH");
  // As in redis-cli, a lone credential is the password.
  const credentials = [user, password ?? ""].filter((text) => text !== "");
  const host = address.host.replaceAll(/[[\]]/g, "");
  const { createClient, ErrorReply, RESP_TYPES }: typeof Redis = await import(
    "npm:@redis/client@6.4.0" as string
  );
  // No reconnection: a SCAN cursor means nothing to a restarted or promoted server.
  const socket = { host, port, connectTimeout: timeoutMs, reconnectStrategy: false as const };
  const servername = address.serverName ?? (isIP(host) === 0 ? host : undefined);
  const client = createClient({
    RESP: 2,
    disableClientInfo: true,
    socket: tls === undefined ? socket : { ...socket, ...tls, tls: true, servername },
  });
  const options = { typeMapping: { [RESP_TYPES.BLOB_STRING]: Buffer }, timeout: undefined };
  let failure: unknown;
  const close = (): void => {
    context.signal.removeEventListener("abort", close);
    if (client.isOpen) client.destroy();
  };
  const fail = (error: unknown): void => {
    failure ??= error;
    close();
  };
  client.on("error", fail);
  context.signal.addEventListener("abort", close);
  const settle = async <Reply>(name: unknown, reply: Promise<Reply>): Promise<Reply> => {
    const timer = setTimeout(() => fail(new Error("the request timed out")), timeoutMs);
    try {
      return await reply;
    } catch (error) {
      const start = `Cannot read Redis at ${address.host}:${port}`;
      if (error instanceof ErrorReply) {
        // The reply to an unknown command quotes its arguments.
        throw refusalOf(start, name === "AUTH" ? "AUTH was rejected" : error.message);
      }
      const cause = rootCauseOf(failure ?? error);
      const hint = /altnames|not valid for name|NotValidForName/i.test(cause)
        ? "If this is the right server, add the name in its certificate to the URL: ?servername=NAME"
        : "Check the address; for TLS, use rediss:// with the parameters cacert, cert and key";
      throw new CliError(
        "source_unavailable",
        `${start}: ${certificateAdvice(cause) ?? `${cause}. ${hint}`}`,
      );
    } finally {
      clearTimeout(timer);
    }
  };
  const command = <Reply>(...args: (string | Buffer)[]) =>
    settle(args[0], client.sendCommand<Reply>(args, options));
  try {
    await settle("connect", client.connect());
    if (credentials.length > 0) await command("AUTH", ...credentials);
    if (Number(database) > 0) await command("SELECT", database);
  } catch (error) {
    close();
    throw error;
  }
  return { command, close };
}

export function clusterModeError(): CliError {
  return new CliError(
    "source_unsupported",
    "This Redis runs in cluster mode, where a node holds only some of the keys. " +
      "Load each primary's RDB file into a standalone redis-server, and import from those",
  );
}

function refusalOf(start: string, reply: string): CliError {
  if (/^(MOVED|ASK|CLUSTERDOWN) |in cluster mode/.test(reply)) return clusterModeError();
  if (/^(AUTH|NOAUTH|NOPERM) /.test(reply)) {
    const hint = !reply.startsWith("NOPERM")
      ? "Check the user, and the password in REDISCLI_AUTH or the URL"
      : /permissions to access/.test(reply)
      ? "Select the keys that the user may read with --prefix"
      : "Allow the user +@read and +@connection";
    return new CliError("source_denied", `${start}: ${reply.replace(/\.$/, "")}. ${hint}`);
  }
  const isBusy = /^(LOADING|BUSY|MASTERDOWN) /.test(reply);
  return new CliError(isBusy ? "source_unavailable" : "source_unsupported", `${start}: ${reply}`);
}
