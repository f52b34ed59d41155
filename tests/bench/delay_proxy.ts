/**
 * TCP proxies on loopback that delay every byte. They run in a process of their own, so that the load
 * generator does not add to the delay.
 *
 * @module
 */
import { spawn } from "node:child_process";
import { connect, createServer, type Socket } from "node:net";
import { freePorts } from "../support/free_ports.ts";

/** The proxies of one simulated network. */
export class DelayedNetwork implements Disposable {
  readonly #child;

  constructor(roundTripMs: number) {
    const command = ["run", "-A", "--no-check", import.meta.url, String(roundTripMs / 2)];
    this.#child = spawn(Deno.execPath(), command, { stdio: ["pipe", "ignore", "inherit"] });
  }

  /** Returns a port that leads to `port` with the delay. It listens shortly afterwards. */
  readonly proxyOf = (port: number): number => {
    const [listening] = freePorts(1);
    this.#child.stdin.write(`${listening} ${port}\n`);
    return listening;
  };

  [Symbol.dispose](): void {
    this.#child.kill("SIGKILL");
  }
}

function forward(source: Socket, target: Socket, delayMs: number): void {
  source.on("data", (bytes) => setTimeout(() => target.write(bytes), delayMs));
  source.on("close", () => setTimeout(() => target.destroy(), delayMs));
  // A close follows.
  source.on("error", () => {});
}

if (import.meta.main) {
  const host = "127.0.0.1";
  const delayMs = Number(Deno.args[0]);
  for await (const lines of Deno.stdin.readable.pipeThrough(new TextDecoderStream())) {
    for (const [, listening, port] of lines.matchAll(/(\d+) (\d+)\n/g)) {
      createServer((inbound) => {
        const outbound = connect(Number(port), host).setNoDelay(true);
        forward(inbound.setNoDelay(true), outbound, delayMs);
        forward(outbound, inbound, delayMs);
      }).listen(Number(listening), host);
    }
  }
  // The parent has ended.
  Deno.exit();
}
