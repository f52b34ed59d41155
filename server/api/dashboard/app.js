/**
 * The frame around all places, with the newest overview of the cluster.
 *
 * @module
 */
import { htm, render, useEffect, useLayoutEffect, useState } from "./core/view.js";
import { followInput, say, submitting } from "./core/actions.js";
import { token } from "./core/ask.js";
import { discardDraft, hasUnsavedInput } from "./core/draft.js";
import { useFailedReads } from "./core/failed_reads.js";
import { useAnswer } from "./core/live.js";
import { go, placeNames, readPlace } from "./core/place.js";
import { may, maySome, rightsInWords } from "./core/rights.js";
import { followShortcuts } from "./core/shortcuts.js";
import { ago, clock, settings, titleOf } from "./core/words.js";
import { Toast } from "./parts/action.js";
import { Boundary } from "./parts/boundary.js";
import { Help } from "./parts/help.js";
import { Icon } from "./parts/icons.js";
import { Palette } from "./parts/palette.js";
import { Warnings } from "./parts/warning_list.js";
import { Activity } from "./places/activity.js";
import { Backups } from "./places/backups.js";
import { Cluster } from "./places/cluster.js";
import { Keys } from "./places/keys.js";
import { Overview } from "./places/overview.js";
import { Query } from "./places/query.js";
import { Replication } from "./places/replication.js";
import { Storage } from "./places/storage.js";
import { Workers } from "./places/workers.js";

const places = {
  overview: Overview,
  keys: Keys,
  query: Query,
  workers: Workers,
  cluster: Cluster,
  replication: Replication,
  storage: Storage,
  backups: Backups,
  activity: Activity,
};

/** The others need admin on all keys. */
const placesOfAll = ["overview", "keys", "query", "workers", "cluster", "replication", "activity"];
/** On a phone, the other pages are behind the More button. */
const mainPlaces = ["overview", "keys", "query", "activity"];

/** Light, dark, or as the system says until somebody chooses. */
function changeTheme() {
  const root = document.documentElement;
  const isDark = root.dataset.theme
    ? root.dataset.theme === "dark"
    : matchMedia("(prefers-color-scheme: dark)").matches;
  root.dataset.theme = isDark ? "light" : "dark";
  localStorage.setItem("ankylo-theme", root.dataset.theme);
  dispatchEvent(new Event("theme"));
}

function Rail({ current, names, overview }) {
  const [isExpanded, setExpanded] = useState(false);
  const marks = { overview: overview?.problems[0]?.severity };
  const own = overview?.nodes.find(({ name }) => name === overview.node);
  const show = (
    name,
  ) => htm`<a href=${`#/${name}`} aria-current=${name === current ? "page" : undefined}
      class=${mainPlaces.includes(name) ? "" : "secondary"} onClick=${() => setExpanded(false)}>
      <${Icon} name=${name} />${titleOf(name)}
      ${
        marks[name] && htm`<i class=${`dot mark ${marks[name]}`}>
        <span class="hidden">needs attention</span>
      </i>`
      }
    </a>`;
  return htm`<aside class=${`rail ${isExpanded ? "expanded" : ""}`}>
    <a class="brand" href="#/overview">
      <i class="logo" />
      <span>
        <b>Ankylo</b>
        ${own && htm`<span class="soft small">version ${own.version}</span>`}
      </span>
    </a>
    <nav aria-label="Pages">
      ${names.map(show)}
      <button class="more" aria-expanded=${isExpanded} onClick=${() => setExpanded(!isExpanded)}>
        <${Icon} name="more" />${isExpanded ? "Less" : "More"}
      </button>
    </nav>
  </aside>`;
}

/** A new page has nothing of what the token has read. */
function logOut() {
  if (!discardDraft()) return;
  token.forget();
  location.reload();
}

/** The way to anything, the age of the answer, and the token. */
function Top({ who, hasToken, overview, time, problem, open }) {
  const freshness = problem && time ? `as of ${clock(time)}` : "live";
  return htm`<div class="top">
    <button class="search" onClick=${open} aria-label="Find a key or node … Ctrl K">
      <${Icon} name="search" /><span>Find a key or node …</span><kbd>Ctrl K</kbd>
    </button>
    ${
      overview && htm`
      <b class="narrow">Ankylo</b>
      <span class="fresh" role="status">
        <i class=${`dot ${problem ? "away" : ""}`} />${freshness} from ${overview.node}
      </span>
      ${
        (overview.standby || !maySome(who, "write")) && htm`<b
        class="read-only small">read only</b>`
      }`
    }
    ${
      who && who.source !== "open" && htm`
      <span class="who wide soft small" title=${rightsInWords(who)}>${who.name}</span>`
    }
    ${hasToken && htm`<button class="bare" onClick=${logOut}>Log out</button>`}
    <button class="bare" onClick=${changeTheme} aria-label="Toggle theme">
      <${Icon} name="theme" />
    </button>
  </div>`;
}

/** The node that served this page is silent: what it said last stays, and the others are named. */
function Silence({ overview, time }) {
  const others = overview.nodes.filter(({ alive, name }) => alive && name !== overview.node);
  return htm`<div class="notice" role="alert">
    <span>
      <b>${overview.node} is unreachable.</b> Last updated at ${clock(time)}, ${ago(time)}.
    </span>
    ${
      others.length > 0 &&
      htm`<span>Open this page on ${
        others.slice(0, 4).map(({ name, url }) =>
          htm`<a href=${`${url}/${location.hash}`}>${name}</a> `
        )
      }</span>`
    }
  </div>`;
}

function FailedReads({ isHidden }) {
  const messages = useFailedReads();
  return !isHidden && messages.length > 0 && htm`<p class="notice" role="alert">
    <b>Part of this page is missing or out of date. Retrying …</b>
    ${messages.map((message) => htm`<span>${message}</span>`)}
  </p>`;
}

/** Returns the reason to ask for a token, if there is one. */
function complaintOf({ problem }) {
  if (problem?.status === 401) return "This token is unknown, expired or revoked.";
  // A token of one Deno KV database is refused everywhere else, also at /v1/token.
  return problem?.status === 403 ? `${problem.message}.` : undefined;
}

function TokenForm({ complaint, refresh }) {
  const [isMalformed, setMalformed] = useState(false);
  const send = submitting((event) => {
    setMalformed(!token.write(event.target.elements.token.value));
    refresh();
  });
  const error = isMalformed
    ? "A token has 1 to 512 ASCII characters, and no spaces. Paste only the token."
    : token.read() !== null && complaint;
  return htm`<form class="token" onSubmit=${send}>
    <h1>Access token required</h1>
    <p class="soft">
      The token is stored only in this tab, until you close it or log out.
    </p>
    ${error && htm`<p class="critical" role="alert">${error}</p>`}
    <input type="password" name="token" aria-label="Access token" autocomplete="off" autofocus />
    <button class="main">Log in</button>
  </form>`;
}

function usePlace() {
  const [place, setPlace] = useState(readPlace());
  useLayoutEffect(() => {
    let shown = location.hash;
    const follow = () => {
      if (location.hash !== shown && !discardDraft()) history.pushState(null, "", shown);
      shown = location.hash;
      setPlace(readPlace());
    };
    addEventListener("hashchange", follow);
    return () => removeEventListener("hashchange", follow);
  }, []);
  return place;
}

function App() {
  const place = usePlace();
  const [dialog, setDialog] = useState(null);
  const asked = useAnswer("/v1/token", 5000);
  const complaint = complaintOf(asked), isLocked = complaint !== undefined;
  const who = isLocked ? undefined : asked.value;
  const { value: overview, problem, time, refresh } = useAnswer(who ? "/v1/overview" : null, 2000);
  const isRefused = problem?.status === 401;
  // The token has ended. If it is known after all, the overview is asked for again.
  useEffect(() => void (isRefused && asked.refresh()), [isRefused]);
  useEffect(() => void (isRefused && refresh()), [asked.time]);
  const isAdmin = who !== undefined && may(who, "admin", "");
  const names = who && !isAdmin ? placesOfAll : placeNames;
  const openPalette = () => setDialog("palette"), close = () => setDialog(null);
  useLayoutEffect(() => {
    const help = () => setDialog("help");
    return followShortcuts({ palette: openPalette, help, theme: changeTheme });
  }, []);
  const alarm = overview?.problems.length ? "(!) " : "";
  useEffect(() => {
    document.title = `${alarm}${titleOf(place.name)} – Ankylo`;
  }, [alarm, place.name]);

  const isAllowed = names.includes(place.name);
  const trouble = isLocked || isRefused ? undefined : problem ?? asked.problem;
  return htm`<div class="frame">
    <${Rail} current=${place.name} names=${names} overview=${overview} />
    <main class=${problem ? "stale" : ""}>
      <${Top} who=${who} hasToken=${!isLocked && token.read() !== null} overview=${overview}
        time=${time} problem=${problem} open=${openPalette} />
      <${Warnings} />
      ${isLocked && htm`<${TokenForm} complaint=${complaint} refresh=${asked.refresh} />`}
      ${
        trouble?.status === 429
          ? htm`<p class="notice">${trouble.message}. Retrying …</p>`
          : overview
          ? trouble && problem && htm`<${Silence} overview=${overview} time=${time} />`
          : trouble && htm`<p class="nothing">The node is unreachable. Retrying …</p>`
      }
      <${FailedReads} isHidden=${trouble !== undefined} />
      ${
        overview && isAllowed
          ? htm`<${Boundary} key=${place.name}>
        <${places[place.name]} place=${place} who=${who} isAdmin=${isAdmin}
          overview=${problem ? { ...overview, isOutdated: true } : overview} say=${say}
          refreshOverview=${refresh} />
      <//>`
          : !isLocked && htm`<h1 class="hidden">${titleOf(place.name)}</h1>`
      }
      ${
        !isAllowed && htm`<p class="nothing">
        This page requires admin permission on all keys. The token has ${rightsInWords(who)}.
      </p>`
      }
    </main>
    ${
      dialog === "palette" && htm`
      <${Boundary}>
        <${Palette} who=${who} names=${names} nodes=${overview?.nodes ?? []} close=${close}
          changeTheme=${changeTheme} />
      <//>`
    }
    ${dialog === "help" && htm`<${Help} close=${close} />`}
    <${Toast} />
  </div>`;
}

settings.isUtc = localStorage.getItem("ankylo-utc") === "true";
const theme = localStorage.getItem("ankylo-theme");
if (theme) document.documentElement.dataset.theme = theme;
matchMedia("(prefers-color-scheme: dark)").addEventListener(
  "change",
  () => dispatchEvent(new Event("theme")),
);
addEventListener("beforeunload", (event) => void (hasUnsavedInput() && event.preventDefault()));
followInput();
if (!location.hash) go("overview");
render(htm`<${App} />`, document.body);
