/**
 * Pages for browsers: the API's description, and a page with links.
 *
 * They are plain HTML without scripts and without anything from another host, so that the strictest
 * content security policy holds.
 *
 * @module
 */
import { type ProblemKind, problemKinds } from "../../formats/errors.ts";
import type { Exchange } from "../../requests/exchange/exchange.ts";
import type { Route } from "../../requests/exchange/route.ts";
import { mediaTypes } from "../../formats/forms.ts";
import { problemsOf } from "./document.ts";
import { examples, problemExample } from "./examples.ts";
import {
  commonHeaders,
  commonResponseHeaders,
  type Parameter,
  parametersOf,
  responseHeadersOf,
} from "./parameters.ts";
import {
  type ResponseHeader,
  responseHeaders,
  tags,
} from "../../requests/exchange/route_vocabulary.ts";

const contentSecurityPolicy =
  "default-src 'none'; style-src 'unsafe-inline'; base-uri 'none'; form-action 'none'; " +
  "frame-ancestors 'none'";

const style = `
body { font: 16px/1.5 system-ui, sans-serif; max-width: 60rem; margin: 2rem auto; padding: 0 1rem;
  color: #1c2430; background: #fff }
code { font: 14px/1.4 ui-monospace, monospace }
pre { overflow-x: auto; padding: .75rem; background: #8882 } summary { cursor: pointer }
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
  const links = [...Object.keys(tags), "Errors"].map((tag) => `<a href="#${tag}">${tag}</a>`);
  const sections = Object.entries(tags).flatMap(([tag, description]) => [
    `<h2 id="${tag}">${tag}</h2><p>${escaped(description)}</p>`,
    ...routes.filter((route) => route.tag === tag).map(routeArticle),
  ]);
  return page(
    "Ankylo HTTP API",
    `<h1>Ankylo HTTP API</h1>
<p>Also available as <a href="/openapi.json">OpenAPI</a>.</p>
<nav>${links.join(" · ")}</nav>
<h2>Common headers</h2>
<ul>${parametersOf({ path: "" }).map(parameterItem).join("")}</ul>
<ul>${commonResponseHeaders.map(responseHeaderItem).join("")}</ul>
${sections.join("\n")}
<h2 id="Errors">Errors</h2>
<p>Every error is <code>application/problem+json</code> with a stable <code>code</code>.</p>
${codeBlock(problemExample)}
<table><tr><th>code<th>status<th>meaning<th>retry?</tr>
${codes.join("\n")}
</table>`,
  );
}

function routeArticle(route: Route): string {
  const { method, path, operation, summary, body, answer, status = 200 } = route;
  const parameters = parametersOf(route).filter(({ name }) => !commonHeaders.includes(name));
  const headers = responseHeadersOf(route, status).filter((name) =>
    !commonResponseHeaders.includes(name)
  );
  const types = route.forms.map((form) => mediaTypes[form][0]);
  return `<article id="${operation}">
<p><code><span class="method">${method}</span>${escaped(path)}</code></p>
<p>${escaped(summary)}</p>
<ul>${parameters.map(parameterItem).join("")}</ul>
${listLine("Body", body === undefined ? [] : [typeof body === "string" ? body : body.title])}
${listLine(`Response ${status}`, answer === undefined ? types : [answer.title, ...types])}
<ul>${headers.map(responseHeaderItem).join("")}</ul>
${listLine("Errors", problemsOf(route))}
${exampleDetails(route)}
</article>`;
}

function parameterItem({ name, in: place, required, description, schema }: Parameter): string {
  const text = [description, schema.description].filter(Boolean).join(". Format: ");
  return `<li><code>${name}</code> (${place}${required ? ", required" : ""}): ${escaped(text)}`;
}

function responseHeaderItem(name: ResponseHeader): string {
  return `<li><code>${name}</code> (response header): ${escaped(responseHeaders[name])}`;
}

function exampleDetails({ method, operation, status = 200 }: Route): string {
  const example = examples[operation];
  if (example === undefined) return "";
  const request = codeBlock(`${method} ${example.url}`, example.body);
  const response = codeBlock(`HTTP ${status}`, example.response);
  return `<details><summary>Example</summary>${request}${response}</details>`;
}

function codeBlock(...parts: readonly unknown[]): string {
  const texts = parts.filter((part) => part !== undefined).map((part) =>
    typeof part === "string" ? part : JSON.stringify(part, null, 2)
  );
  return `<pre><code>${escaped(texts.join("\n\n"))}</code></pre>`;
}

function listLine(title: string, items: readonly unknown[]): string {
  if (items.length === 0) return "";
  const codes = items.map((item) => `<code>${escaped(String(item))}</code>`);
  return `<p>${title}: ${codes.join(", ")}</p>`;
}

function problemRow(
  code: string,
  { status, title, description, isRetryable }: ProblemKind,
): string {
  const meaning = escaped(`${title}. ${description}`).replaceAll(/`(.*?)`/g, "<code>$1</code>");
  return `<tr id="${code}"><td><code>${code}</code><td>${status}<td>${meaning}<td>${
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
