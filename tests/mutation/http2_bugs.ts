/**
 * Mutants of HTTP/2 flow control, which the model of a client must catch.
 *
 * @module
 */
import type { Change, PlantedBug } from "./mutant_runner.ts";

const connection = "server/transport/etcd_http2/connection.ts";
const stream = "server/transport/etcd_http2/stream.ts";

const changes: Record<string, Change> = {
  "data on a closed stream leaks the connection's window": {
    file: connection,
    find: "if ((this.#unacknowledgedBytes += paddedBytes)",
    replace: "if (stream && (this.#unacknowledgedBytes += paddedBytes)",
  },
  "padding leaks a stream's window": {
    file: stream,
    find: "this.#unacknowledgedBytes += paddedBytes;",
    replace: "this.#unacknowledgedBytes += bytes.length;",
  },
  "a larger initial window wakes no stream": {
    file: connection,
    find: "for (const stream of this.#streams.values()) stream.addWindow(0);",
    replace: "",
  },
  "a stream that is reset before its response is never released": {
    file: stream,
    find: "if (this.isClosed) return this.#host.retire(this);",
    replace: "if (this.isClosed) return;",
  },
};

/** All of them. */
export const http2Bugs: readonly PlantedBug[] = Object.entries(changes).map(([name, change]) => ({
  name: `HTTP/2 model: ${name}`,
  ...change,
  tests: ["tests/models/http2/flow_control_test.ts"],
}));
