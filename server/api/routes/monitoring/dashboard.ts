/**
 * `/` and `/dashboard/{file}`: the dashboard, for browsers.
 *
 * Its files hold no data, so they need no token. What they ask for does. `/` is answered with the dashboard also
 * where the token is missing, with status 401: the page asks for it.
 *
 * @module
 */
import { type DashboardFile, dashboardFiles } from "../../dashboard/files.ts";
import { RequestError } from "../../../formats/errors.ts";
import type { Exchange } from "../../../requests/exchange/exchange.ts";
import { type WorkerRoute, workerRoute } from "../../../requests/exchange/route.ts";
import { traits } from "../../../requests/exchange/route_traits.ts";
import { SharedBody } from "../../../requests/exchange/shared_body.ts";
import { answerPage, homePage } from "../../openapi/page.ts";

const pathPrefix = "/dashboard/";
/** Nothing from another host, no script or style within the page, and no frame around it. */
const contentSecurityPolicy =
  "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
  "base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

/** Bodies of the files that were asked for. */
const bodies = new Map<DashboardFile, SharedBody>();

/** Routes of the dashboard. */
export const dashboardRoutes: readonly WorkerRoute[] = [
  workerRoute({
    method: "GET",
    path: "/",
    operation: "getHome",
    traits: traits.localRead,
    access: "token",
    tag: "Documentation",
    summary: "Get the dashboard, or an index page if the client is not a browser",
    responseHeaders: ["ETag"],
    isAboutNode: true,
    // Browsers and trackers may add parameters.
    query: "any",
    forms: ["html"],
    handle: (exchange) =>
      isBrowser(exchange) ? answerHome(exchange, 200) : answerPage(exchange, homePage),
    answerProblem: (exchange, problem) =>
      problem.code === "unauthorized" && isBrowser(exchange)
        ? answerHome(exchange, 401)
        : exchange.answerProblem(problem),
  }),
  workerRoute({
    method: "GET",
    path: `${pathPrefix}{file}`,
    operation: "getDashboardFile",
    traits: traits.localUnaudited,
    tag: "Documentation",
    summary: "Get a dashboard asset",
    parameters: { file: "File name" },
    responseHeaders: ["ETag"],
    access: "open",
    isAboutNode: true,
    query: "any",
    forms: ["text"],
    others: { 304: "Not modified" },
    problems: ["not_found"],
    handle(exchange) {
      const file = dashboardFiles.get(exchange.path.slice(pathPrefix.length));
      if (file === undefined) {
        throw new RequestError("not_found", "No such dashboard file");
      }
      return answerFile(exchange, file, 200);
    },
  }),
];

function isBrowser(exchange: Exchange): boolean {
  return /\btext\/html\b/i.test(exchange.header("accept") ?? "");
}

function answerHome(exchange: Exchange, status: 200 | 401): Response {
  const file = dashboardFiles.get("index.html");
  if (file === undefined) throw new RequestError("not_found", "Cannot find the dashboard");
  const response = answerFile(exchange, file, status);
  response.headers.append("content-security-policy", contentSecurityPolicy);
  response.headers.append("vary", "accept");
  if (status === 401) response.headers.append("www-authenticate", "Bearer");
  return response;
}

/** Answers with a file. A browser asks each time if it has changed: files of two versions do not go together. */
function answerFile(exchange: Exchange, file: DashboardFile, status: 200 | 401): Response {
  const isKnown = status === 200 && exchange.header("if-none-match")?.includes(file.etag) === true;
  const response = isKnown
    ? exchange.response.empty(304)
    : status === 200
    ? exchange.response.shared(bodyOf(file))
    : exchange.answer(status, file.type, file.text);
  response.headers.append("etag", file.etag);
  response.headers.append("x-content-type-options", "nosniff");
  return response;
}

function bodyOf(file: DashboardFile): SharedBody {
  return bodies.getOrInsertComputed(
    file,
    () => new SharedBody(file.etag, { contentType: file.type, text: file.text }),
  );
}
