/**
 * Planted bugs that make several nodes of the fronts of one.
 *
 * @module
 */
import type { PlantedBug } from "./mutant_runner.ts";

const tests = ["tests/server/threads/front_test.ts"];

/** Every one of them. */
export const frontBugs: readonly PlantedBug[] = [
  {
    name: "a draining thread closes its listener during an upload",
    file: "server/transport/http_listener/shared_listener.ts",
    find: "this.#pendingCount === 0 && ",
    replace: "",
    tests: ["tests/server/threads/handover_test.ts"],
  },
  {
    name: "a draining thread closes its listener during a download",
    file: "server/transport/http_listener/shared_listener.ts",
    find: "if (this.#options.hasDownloads()) drain.startMs = nowMs;",
    replace: "",
    tests: ["tests/server/transport/http_listener/shared_listener_test.ts"],
  },
  {
    name: "a worker ends although it still serves a stream",
    file: "server/threads/front_worker.ts",
    find: "listener.isClosed && front.isUnused",
    replace: "!isWanted",
    tests: ["tests/server/threads/handover_test.ts"],
  },
  {
    name: "a front does not wait for a change that it has not heard of",
    file: "server/threads/front_host.ts",
    find: "if (news.length > 0 || tokens !== undefined) commons.changeCount++;",
    replace: "if (news.length > 0 || tokens !== undefined) commons.changeCount = 1;",
    tests,
  },
  {
    name: "each front has a rate of its own",
    file: "server/requests/pipeline/serve.ts",
    find: "new Rates(clock, commons,",
    replace: "new Rates(clock, undefined,",
    tests,
  },
  {
    name: "a front that ends keeps its share",
    file: "server/threads/front_host.ts",
    find: "      commons.release(number);",
    replace: "",
    tests,
  },
  {
    name: "a front tells its counts again and again",
    file: "server/requests/pipeline/serve.ts",
    find: "    this.recorder.meters.clear();\n",
    replace: "",
    tests,
  },
  {
    name: "a passed request outlives its client",
    file: "server/threads/front_requests.ts",
    find: "inWork.get(id)?.abort()",
    replace: "inWork.get(id)",
    tests,
  },
  {
    name: "requests that come at once each send a new shared body to their front",
    file: "server/threads/front_requests.ts",
    find: "sent.set(sharedAs, original);",
    replace: "await response.bytes(); sent.set(sharedAs, original);",
    tests: ["tests/server/requests/exchange/shared_body_test.ts"],
  },
];
