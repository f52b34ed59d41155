/**
 * Planted bugs of the server's side of links.
 *
 * @module
 */
import type { PlantedBug } from "./mutant_runner.ts";

const routes = {
  file: "server/routes/admin/links.ts",
  tests: ["tests/server/routes/admin/links_test.ts"],
};
const caller = {
  file: "server/link_caller.ts",
  tests: ["tests/server/link_caller_test.ts"],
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
];
