/**
 * A listener for peers in a process that has no file descriptor left for a while. It prints its address,
 * and a line when they are free again. That is a while after SIGHUP.
 *
 * @module
 */
import * as fs from "node:fs";
import { listenStreams, type PeerTls } from "../../../consensus/peers/stream_deno.ts";

// As a node does at its start: later the runtime would find no descriptor for it, and end.
const asked = new Promise<void>((resolve) => Deno.addSignalListener("SIGHUP", resolve));
const [given] = Deno.args;
const tls: PeerTls | undefined = given === undefined ? undefined : JSON.parse(given);
const listener = await listenStreams("127.0.0.1:0", { tls, onStream: (stream) => stream.close() });
const taken: number[] = [];
const print = (line: string) => Deno.stdout.writeSync(new TextEncoder().encode(`${line}\n`));
const take = () => {
  try {
    for (;;) taken.push(fs.openSync("/", "r"));
  } catch {
    // No more are left.
  }
};
take();
print(listener.address);
// Connections that come now are not accepted.
const taking = setInterval(take, 1);
await asked;
setTimeout(() => {
  clearInterval(taking);
  for (const descriptor of taken) fs.closeSync(descriptor);
  print("free");
}, 1_500);
