/**
 * Planted bugs of the server's side of links.
 *
 * @module
 */
import type { PlantedBug } from "./mutant_runner.ts";

const routes = {
  file: "server/api/routes/admin/links.ts",
  tests: ["tests/server/api/routes/admin/links_test.ts"],
};
const caller = {
  file: "server/link_caller.ts",
  tests: ["tests/server/link_caller_test.ts"],
};
const barriers = {
  file: "server/links/barriers.ts",
  tests: ["tests/server/links/barriers_test.ts"],
};

/** Every one of them. */
export const linkAdminBugs: readonly PlantedBug[] = [
  {
    ...routes,
    name: "a held message of a link takes the place of a client",
    find: "exchange.resources.wait(() => answerPeer(exchange, message))",
    replace: "answerPeer(exchange, message)",
  },
  {
    ...routes,
    name: "a held message of a link outlasts a stop",
    find: "[context.closing, request.signal]",
    replace: "[request.signal]",
  },
  {
    ...caller,
    name: "a link follows a redirect",
    find: 'redirect: "manual",',
    replace: "",
  },
  {
    ...barriers,
    name: "a barrier passes although the log has changes for the peer",
    find: "if (position === 0 || position >= upTo) return position > 0;",
    replace: "if (position === 0 || upTo > 0) return position > 0;",
  },
  {
    file: "server/links/first_copy.ts",
    tests: ["tests/server/links/first_copy_test.ts"],
    name: "a first copy from an incomplete site counts as complete",
    find: "return lacking.length === 0;",
    replace: "return true;",
  },
];
