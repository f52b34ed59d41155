/**
 * The load by request, token and address, and the form that changes a token's rate limit.
 *
 * @module
 */
import { useAnswer } from "../core/live.js";
import { linkTo } from "../core/place.js";
import { htm, useLayoutEffect, useRef, useState } from "../core/view.js";
import { bytes, count, duration, list, percent, unknown, visible } from "../core/words.js";
import { Action, ActionForm } from "./action.js";
import { Section } from "./heading.js";
import { link, remark } from "./listing.js";
import { missingNotice, ShortListing, SlowListing } from "./requests.js";
import { figures } from "./table.js";

const limitDefault = 30, limitMax = 100;

const tokenText = (token) => visible(token ?? "no token");
const runningLink = (text, filter) => link(text, linkTo("activity", "", filter));

const cost = figures("Cost", ({ share }) => percent(share));
const calls = figures("Calls", (row) => count(row.calls), "wide");
const refusals = figures("Refusals", (row) => count(row.refusals), "wide");

const requestColumns = [
  { title: "Token", kind: "line", show: ({ token }) => tokenText(token) },
  {
    title: "Request",
    kind: "request",
    show: (
      { operation, shape, advice },
    ) => htm`<code><span class="soft">${operation}</span> ${visible(shape)}</code>
        ${advice && htm`<p class="small"><i class="dot warning" /> ${visible(advice)}</p>`}`,
  },
  cost,
  calls,
  figures("Time", ({ timeMs }) => duration(timeMs), "wide"),
  figures("Examined", ({ examined }) => count(examined), "wide"),
  figures("Bytes", (row) => bytes(row.bytes), "wide"),
  refusals,
];

const tokenColumns = [
  {
    title: "Token",
    kind: "name",
    show: ({ token, tokenId }) =>
      tokenId && tokenId !== "(other)"
        ? runningLink(tokenText(token), { token })
        : tokenText(token),
  },
  cost,
  calls,
  refusals,
  figures(
    "Rate limit",
    ({ requestsPerSecond: rate }) =>
      rate === undefined ? unknown : rate === null ? "none" : `${count(rate)}/s`,
  ),
];

const addressColumns = [
  {
    title: "Address",
    kind: "name",
    show: ({ address }) =>
      address && address !== "(other)" ? runningLink(address, { address }) : address ?? "unknown",
  },
  { title: "Tokens", kind: "soft name", show: ({ tokens }) => list(tokens.map(tokenText)) },
  cost,
  calls,
];

/** Returns the work of an action that sets a token's rate limit, or removes it with null. */
function limiting(row, rate, done) {
  return async (send) => {
    const token = await send(
      `/v1/admin/tokens/${row.tokenId}/limit`,
      rate === null ? { method: "DELETE" } : { method: "PUT", json: { requestsPerSecond: rate } },
    );
    done();
    const own = rate === null
      ? "has no rate limit of its own"
      : `is limited to ${count(rate)} operations per second on each node`;
    const { issuerRequestsPerSecond: shared } = token;
    return {
      text: `${token.name} ${own}${
        shared ? `, and shares an issuer's limit of ${count(shared)}` : ""
      }`,
      undo: limiting({ ...row, requestsPerSecond: rate }, row.requestsPerSecond, done),
    };
  };
}

function LimitForm({ row, close, refresh }) {
  const input = useRef();
  useLayoutEffect(() => input.current.focus(), []);
  const done = () => {
    close();
    refresh();
  };
  const save = (send, { rate }) => limiting(row, rate.valueAsNumber, done)(send);
  return htm`<${ActionForm} class="limit-form" run=${save}>
    <label class="field">
      <span>Operations per second for ${tokenText(row.token)}, on each node</span>
      <input ref=${input} name="rate" type="number" min="1" max="1000000000" required
        defaultValue=${row.requestsPerSecond ?? ""} />
    </label>
    <p class="soft small">
      A scan counts once for every 1,000 entries. Requests over the limit get 429, and open streams slow down.
    </p>
    <div class="fields">
      <button class="main">Set limit</button>
      ${
        row.requestsPerSecond !== null &&
        htm`<${Action} run=${limiting(row, null, done)}>Remove limit<//>`
      }
      <button type="button" onClick=${close}>Close</button>
    </div>
  <//>`;
}

function TokenLoad({ rows, isAdmin, refresh }) {
  const [edited, setEdited] = useState(null);
  const action = figures("Action", (row) =>
    row.requestsPerSecond !== undefined &&
    htm`<button aria-label=${`Limit ${row.token}`} onClick=${() => setEdited(row)}>Limit</button>`);
  return htm`<${Section} title="Load by token">
    <${ShortListing} rows=${rows} columns=${isAdmin ? [...tokenColumns, action] : tokenColumns}
      nameOf=${({ tokenId }) => tokenId} />
    ${
      edited &&
      htm`<${LimitForm} key=${edited.tokenId} row=${edited} close=${() =>
        setEdited(null)} refresh=${refresh} />`
    }
  <//>`;
}

/** A limited token gets only its own requests. It has no access to `Requests`, so its slow ones are here. */
export function Load({ isAdmin }) {
  const [limit, setLimit] = useState(limitDefault);
  const { value, problem, refresh } = useAnswer(`/v1/top?limit=${limit}`, 5000);
  return htm`<${Section} title="Load" end=${`${value?.isOwnOnly ? "this token, " : ""}last 5 min`}>
      ${missingNotice(value)}
      <${ShortListing} problem=${problem} rows=${value?.requests} columns=${requestColumns}
        nameOf=${({ tokenId, operation, shape }) => `${tokenId} ${operation} ${shape}`}
        empty=${remark("No requests.")} />
      ${
        value?.isTruncated && htm`<p class="soft small">
        The load tables have only their ${limit} costliest rows.
        ${
          limit < limitMax &&
          htm`<button class="bare" onClick=${() =>
            setLimit(limitMax)}>List up to ${limitMax}</button>`
        }
      </p>`
      }
    <//>
    ${
      value?.tokens.length > 0 && htm`<div class="client-load">
      <${TokenLoad} rows=${value.tokens} isAdmin=${isAdmin} refresh=${refresh} />
      <${Section} title="Load by address">
        <${ShortListing} rows=${value.addresses} columns=${addressColumns} nameOf=${({ address }) =>
          address} />
      <//>
    </div>`
    }
    ${
      value?.isOwnOnly && htm`<${Section} title="Your slow requests" end="last hour">
      <${SlowListing} rows=${value.slow} />
    <//>`
    }`;
}
