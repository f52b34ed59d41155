/**
 * Pages for browsers: the API's description, and a page with links.
 *
 * They are plain HTML without scripts and without anything from another host, so that the strictest
 * content security policy holds.
 *
 * @module
 */
import { type ProblemKind, problemKinds } from "../wire/errors.ts";
import type { Exchange } from "../middleware/exchange.ts";
import type { Route } from "../middleware/route.ts";
import { mediaTypes } from "../wire/forms.ts";
import { problemsOf } from "./document.ts";

const contentSecurityPolicy =
  "default-src 'none'; style-src 'unsafe-inline'; base-uri 'none'; form-action 'none'; " +
  "frame-ancestors 'none'";

const style = `
body { font: 16px/1.5 system-ui, sans-serif; max-width: 60rem; margin: 2rem auto; padding: 0 1rem;
  color: #1c2430; background: #fff }
code { font: 14px/1.4 ui-monospace, monospace }
h2 { margin-top: 2.5rem }
article { border-top: 1px solid #d5dae1; padding: .75rem 0 }
article p, article ul { margin: .25rem 0 }
.method { display: inline-block; min-width: 4.5rem; font-weight: 700 }
table { border-collapse: collapse } td, th { text-align: left; padding: .2rem 1rem .2rem 0 }
@media (prefers-color-scheme: dark) { body { color: #dde3ea; background: #14181d }
  a { color: #8ab8ff } article { border-color: #333b45 } }`;

/** The page at `/` for programs. Browsers get the dashboard. */
export const homePage = page(
  "Ankylo",
  `<h1>Ankylo</h1>
<p>A node of a key-value database.</p>
<ul>
<li><a href="/docs">The API</a>, also as <a href="/openapi.json">OpenAPI</a>
<li><a href="/v1/status">Status</a>
<li><a href="/metrics">Metrics</a>
</ul>`,
);

/** Answers with a page. */
export function answerPage(exchange: Exchange, html: string): Response {
  const response = exchange.answer(200, "text/html; charset=utf-8", html);
  response.headers.append("content-security-policy", contentSecurityPolicy);
  response.headers.append("x-content-type-options", "nosniff");
  return response;
}

/** Returns the page at `/docs`. */
export function docsPage(routes: readonly Route[]): string {
  const codes = Object.entries(problemKinds).map(([code, kind]) => problemRow(code, kind));
  return page(
    "Ankylo: the API",
    `<h1>Ankylo: the API</h1>
<p>The same for tools: <a href="/openapi.json">/openapi.json</a></p>
<h2>Requests</h2>
${routes.map(routeArticle).join("\n")}
<h2>Errors</h2>
<p>Every error is <code>application/problem+json</code> with a stable <code>code</code>.</p>
<table><tr><th>code<th>status<th>meaning<th>retry?</tr>
${codes.join("\n")}
</table>`,
  );
}

function routeArticle(route: Route): string {
  const { method, path, summary, query = {}, headers = [], body, answer, status = 200 } = route;
  const fields = query === "any" ? [] : Object.entries(query);
  const parameters = fields.map(([name, { rule }]) => `<li><code>${name}=</code> ${escaped(rule)}`);
  const types = route.forms.map((form) => mediaTypes[form][0]);
  return `<article>
<p><code><span class="method">${method}</span>${escaped(path)}</code></p>
<p>${escaped(summary)}</p>
<ul>${parameters.join("")}</ul>
${listLine("Headers", headers)}
${listLine("Body", body === undefined ? [] : [typeof body === "string" ? body : body.title])}
${listLine(`Answer ${status}`, answer === undefined ? types : [answer.title, ...types])}
${listLine("Errors", problemsOf(route))}
</article>`;
}

function listLine(title: string, items: readonly unknown[]): string {
  if (items.length === 0) return "";
  const codes = items.map((item) => `<code>${escaped(String(item))}</code>`);
  return `<p>${title}: ${codes.join(", ")}</p>`;
}

function problemRow(code: string, { status, title, isRetryable }: ProblemKind): string {
  return `<tr id="${code}"><td><code>${code}</code><td>${status}<td>${escaped(title)}<td>${
    isRetryable ? "yes" : "no"
  }</tr>`;
}

function page(title: string, body: string): string {
  return `<!doctype html>
<html lang="en"><meta charset="utf-8"><meta name="viewport" content="width=device-width">
<title>${escaped(title)}</title><style>${style}</style>
<body>${body}</body></html>
`;
}

function escaped(text: string): string {
  return text.replaceAll("&", "&amp;").replaceAll("<", "&lt;").replaceAll(">", "&gt;");
}
