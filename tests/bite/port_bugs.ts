/**
 * Planted bugs between threads.
 *
 * @module
 */
import type { PlantedBug } from "./bite.ts";

/** Every one of them. */
export const portBugs: readonly PlantedBug[] = [
  {
    name: "a ring forgets what its closed side had written",
    file: "server/threads/ring.ts",
    find: "    this.#read();\n",
    replace: "    if (!isClosed) this.#read();\n",
    tests: ["tests/server/threads/ring_test.ts"],
  },
  {
    name: "a ring writes over bytes that were not read",
    file: "server/threads/ring.ts",
    find: "      room -= sizeBytes;\n",
    replace: "",
    tests: ["tests/server/threads/ring_test.ts"],
  },
  {
    name: "a port says of a lost write that it had no effect",
    file: "server/threads/port.ts",
    find: "reject(isRead ? threadEnded()",
    replace: "reject(isRead || message ? threadEnded()",
    tests: ["tests/server/threads/port_test.ts"],
  },
  {
    name: "a port sends large bytes of an item that it could not write",
    file: "server/threads/port.ts",
    find: "filter(({ at }) => at <= length)",
    replace: "filter(() => length > 4)",
    filter: "keeps the order",
    tests: ["tests/server/threads/port_test.ts"],
  },
  {
    name: "a deadline crosses a port on the clock of its front",
    file: "server/threads/front_database.ts",
    find: "deadlineMs - this.#clock.monotonicMs()",
    replace: "deadlineMs",
    tests: ["tests/server/threads/front_database_test.ts"],
  },
  {
    name: "a batch loses the refusals of its quotas at the port",
    file: "server/threads/served_database.ts",
    find: "refusalOf && refusingByName(refusalOf)",
    replace: "undefined",
    tests: ["tests/server/threads/front_database_test.ts"],
  },
  {
    name: "a query goes on beyond a port when its front has given it up",
    file: "server/threads/served_database.ts",
    find: "port.isClosed || !queries.has(number)",
    replace: "port.isClosed",
    tests: ["tests/server/threads/front_database_test.ts"],
  },
  {
    name: "a read with a hold takes the port of its shard",
    file: "server/threads/front_database.ts",
    find: "(hold === undefined ? port : this.#first)",
    replace: "port",
    tests: ["tests/server/threads/front_database_test.ts"],
  },
  {
    name: "a front's watch joins a feed that is ahead of it",
    file: "server/threads/front_watches.ts",
    find: " || position < after",
    replace: "",
    tests: ["tests/server/threads/front_watches_test.ts"],
  },
  {
    name: "a front's watch that joins hears a commit twice",
    file: "server/threads/front_watches.ts",
    find: "events.filter(({ version }) => version > position)",
    replace: "events",
    tests: ["tests/server/threads/front_watches_test.ts"],
  },
  {
    name: "a front's watches with other rights share a feed",
    file: "server/threads/front_watches.ts",
    find: "[start, end, within, progressMs, wishes]",
    replace: "[start, end, progressMs, wishes]",
    tests: ["tests/server/threads/front_watches_test.ts"],
  },
  {
    name: "a front's slow watch queues without end",
    file: "server/threads/front_watches.ts",
    find: "    this.#leaveBehind(feed);\n",
    replace: "",
    tests: ["tests/server/threads/front_watches_test.ts"],
  },
  {
    name: "an event crosses to a front once for each feed",
    file: "server/threads/served_watches.ts",
    find: "const number = sent.get(event);",
    replace: "const number = undefined;",
    tests: ["tests/server/threads/front_watches_test.ts"],
  },
  {
    name: "the holds of a front outlast it",
    file: "server/threads/served_watches.ts",
    find: "  port.onClose(() => holds.forEach((hold) => hold.release()));\n",
    replace: "",
    tests: ["tests/server/threads/front_database_test.ts"],
  },
  {
    name: "lists that wait for a front's holds exceed the limit of cursors",
    file: "server/routes/cursor_leases.ts",
    find: "if (isOvertaken) return",
    replace: "if (isOvertaken && id < 0) return",
    tests: ["tests/server/routes/cursor_leases_test.ts"],
  },
  {
    name: "the CPU time of a front begins at 0 when it is started anew",
    file: "server/threads/front_host.ts",
    find: "cpuSeconds: cpuSeconds + load.cpuSeconds",
    replace: "cpuSeconds: load.cpuSeconds",
    tests: ["tests/server/threads/machine_test.ts"],
  },
  {
    name: "the metrics of a further thread pass for those of the first",
    file: "server/telemetry/metrics.ts",
    find: "[...labels, ...threadLabels]",
    replace: "labels",
    tests: ["tests/server/threads/machine_test.ts"],
  },
  {
    name: "a thread is as busy as it was since its start",
    file: "server/telemetry/thread_meter.ts",
    find: "= [this.#newer, this.#mark()]",
    replace: "= [this.#older, this.#mark()]",
    tests: ["tests/server/telemetry/thread_meter_test.ts"],
  },
  {
    name: "more threads are advised for one hot key",
    file: "server/threads/advice.ts",
    find: "hotRatio >= 0.5",
    replace: "hotRatio > 1",
    tests: ["tests/server/threads/advice_test.ts"],
  },
];
