/**
 * `/openapi.json` and `/docs`: the API's own description.
 *
 * @module
 */
import { type Route, route } from "../../../requests/exchange/route.ts";
import { traits } from "../../../requests/exchange/route_traits.ts";
import { flag } from "../../../formats/fields.ts";
import { answerPage, docsPage } from "../../openapi/page.ts";
import { openApiDocument } from "../../openapi/document.ts";

const get = { method: "GET", access: "token", isAboutNode: true } as const;

/** Returns the routes of documents that describe all routes, these included. */
export function documentRoutes(others: readonly Route[]): readonly Route[] {
  const own: readonly Route[] = [
    route({
      ...get,
      path: "/openapi.json",
      operation: "getOpenApi",
      traits: traits.localRead,
      tag: "Documentation",
      summary: "Get the OpenAPI document",
      parameters: {
        all_media_types: "List every media type of values, patches and lists. By default, only " +
          "those are listed that client generators handle without configuration",
        flat: "Describe a response that has several shapes as one object with optional fields",
      },
      query: { all_media_types: flag, flat: flag },
      forms: ["json"],
      handle: (exchange, { all_media_types: hasAllTypes, flat: isFlat }) =>
        exchange.response.build(
          200,
          "application/json",
          JSON.stringify(openApiDocument(all, { hasAllTypes, isFlat })),
        ),
    }),
    route({
      ...get,
      path: "/docs",
      operation: "getDocs",
      traits: traits.localRead,
      tag: "Documentation",
      summary: "Get the API reference as HTML",
      forms: ["html"],
      handle: (exchange) => answerPage(exchange, docsPage(all)),
    }),
  ];
  const all = [...others, ...own];
  return own;
}
