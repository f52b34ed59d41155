/**
 * Tells systemd that a node has started, as sd_notify(3) describes.
 *
 * @module
 */
import type { CliIo } from "../cli_io.ts";
import { oneLine } from "../support/cli_error.ts";

/** systemd drops a datagram of more than 4096 bytes. */
const statusLengthMax = 1_000;

/** Does nothing unless `NOTIFY_SOCKET` is set. */
export class SystemdNotifier {
  readonly #io: Pick<CliIo, "environment" | "writeError">;
  #status: string | undefined;
  #sending: Promise<void> = Promise.resolve();

  constructor(io: Pick<CliIo, "environment" | "writeError">) {
    this.#io = io;
  }

  /** Ends `systemctl start`, and sets the text that `systemctl status` shows. Never rejects. */
  started(status: string): Promise<void> {
    if (status !== this.#status) {
      this.#status = status;
      const message = `READY=1\nSTATUS=${oneLine(status).slice(0, statusLengthMax)}`;
      this.#sending = this.#sending.then(() => this.#send(message)).catch((error) =>
        this.#io.writeError(`warning: cannot notify systemd: ${oneLine(String(error))}\n`)
      );
    }
    return this.#sending;
  }

  async #send(message: string): Promise<void> {
    const variable = "NOTIFY_SOCKET";
    // A saved command line lacks this permission, and Deno would ask for it on a terminal.
    if (Deno.permissions.querySync({ name: "env", variable }).state !== "granted") return;
    const path = this.#io.environment(variable)?.replace(/^@/, "\0");
    if (!path) return;
    const socket = Deno.listenDatagram({ transport: "unixpacket" });
    try {
      await socket.send(new TextEncoder().encode(message), { transport: "unixpacket", path });
    } finally {
      socket.close();
    }
  }
}
