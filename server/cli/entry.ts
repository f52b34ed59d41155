/**
 * Runs the command line of this process, and exits with its code.
 *
 * @module
 */
import { exemptLoopback } from "../formats/proxy.ts";
import { processIo } from "./cli_io.ts";
import { runCli } from "./run.ts";
import { listenWhileLoading } from "./support/signals.ts";

if (Deno.args[0] === "serve") listenWhileLoading();
// Before any thread or request, and for the life of the process.
exemptLoopback();
// Deno defines this if `OTEL_DENO` is set.
if (Symbol.for("opentelemetry.js.api.1") in globalThis) {
  const { tracing } = await import("../telemetry/tracing.ts");
  tracing?.restrictRuntimeSpans();
}
const io = processIo();
if (Deno.args[0] === "serve") {
  // A node's last message follows its log, whose reader must not keep it from exiting.
  const { stderrBuffer } = await import("../telemetry/log_buffer.ts");
  io.writeError = (text) => stderrBuffer.flushSync(text);
}
Deno.exit(await runCli(Deno.args, io));
