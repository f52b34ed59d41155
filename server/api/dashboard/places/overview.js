/**
 * The first page: a verdict, the problems, and answers to four questions. Below them stand the load, the
 * ring, the nodes and the last events.
 *
 * @module
 */
import { htm } from "../core/view.js";
import { queryOf, token } from "../core/ask.js";
import { cliCommand, curlCommand, joinCommand } from "../core/commands.js";
import { useKeyCount } from "../core/key_counts.js";
import { useAnswer } from "../core/live.js";
import { placeNames } from "../core/place.js";
import { maySome } from "../core/rights.js";
import {
  answerQuestions,
  groupProblems,
  missingVerdict,
  outdatedVerdict,
  toneOf,
  withoutProblems,
} from "../core/verdict.js";
import { count, duration, many, tick } from "../core/words.js";
import { Chart } from "../parts/chart.js";
import { Command, Credentials, withCode } from "../parts/command.js";
import { ConflictNotice } from "../parts/conflicts.js";
import { Events } from "../parts/events.js";
import { Section } from "../parts/heading.js";
import { NodeTable } from "../parts/node_table.js";
import { Ring, ringPath } from "../parts/ring.js";
import { FailureChart, leaderMarks, useSeries } from "../parts/series.js";

function Verdict({ overview }) {
  const verdict = overview.isOutdated
    ? outdatedVerdict(overview)
    : overview.verdict ?? missingVerdict;
  const detail = withoutProblems(verdict.detail, overview.problems);
  return htm`<div class="headline" role="status">
    <h1><i class=${`dot ${toneOf(verdict)}`} />${verdict.headline}</h1>
    ${detail && htm`<p>${detail}.</p>`}
  </div>`;
}

const Problem = ({ problem }) => htm`
    <b>${withCode(problem.detail)}.</b>
    ${
      problem.runbook &&
      htm`<span>${problem.nextStep}. Runbook: <code>${problem.runbook}</code></span>`
    }`;

/** The problems, each with its next step. The further ones of an archive are named, and open on request. */
function Todo({ overview: { problems, archives } }) {
  const show = ([first, ...others]) => htm`<li>
    <${Problem} problem=${first} />
    ${
      others.length > 0 && htm`<details>
      <summary>Also: ${others.map(({ detail }) => detail.split(": ")[0]).join(". ")}</summary>
      ${others.map((problem) => htm`<p><${Problem} problem=${problem} /></p>`)}
    </details>`
    }
  </li>`;
  return htm`<ul class=${`todo ${problems[0].severity}`} aria-label="Problems">
    ${groupProblems(problems, archives).map(show)}
  </ul>`;
}

/** More keys are only estimated, because a count reads them all. */
const exactCountMax = 50_000;

function Questions({ overview, who, isAdmin }) {
  const { value: statistics } = useAnswer(
    isAdmin && overview.canWrite ? "/v1/admin/statistics" : null,
    30_000,
  );
  const isSmall = isAdmin && overview.canWrite && statistics?.entries < exactCountMax;
  const { value: all } = useAnswer(isSmall ? "/v1/kv?count_only" : null, 30_000);
  // A limited token gets no estimate, so its keys are counted within a budget, as a folder's are.
  const own = useKeyCount(
    !isAdmin && overview.canWrite && maySome(who, "read") ? "prefix=" : null,
    false,
  );
  const counted = own.count === undefined ? all : own;
  return htm`<div class="questions">
    ${
      answerQuestions({ ...overview, counted, statistics }).map((
        { question, answer, tone, detail, place },
      ) => htm`<a href=${placeNames.includes(place) ? `#/${place}` : undefined}>
        <span class="soft small">${question}</span>
        <b class=${tone}>${answer}</b>
        <span class="soft small">${detail}</span>
      </a>`)
    }
  </div>`;
}

/** Rates, latencies and failures over time, with a mark where a leader was replaced. */
function Load({ events }) {
  const load = useSeries(), { columns, times, choice } = load;
  if (!columns) return htm`<div style="height: 540px" />`;
  const { getsPerSecond, putsPerSecond, getP99Ms, putP99Ms } = columns;
  const marks = (label) => leaderMarks(events, label);
  const series = (reads, writes) => [
    { name: "reads", token: "--sky", values: reads },
    { name: "writes", token: "--moss", values: writes },
  ];
  return htm`<div>
    <${Chart} title="Requests per second" format=${count} axisFormat=${tick} times=${times}
      series=${series(getsPerSecond, putsPerSecond)} marks=${marks("new leader")}>
      ${choice}
    <//>
    <${Chart} title="Latency (p99)" format=${duration} times=${times}
      series=${series(getP99Ms, putP99Ms)} marks=${marks("")} />
    <${FailureChart} series=${load} marks=${marks("")}>
      <a class="link soft small" href="#/activity">Details</a>
    <//>
  </div>`;
}

/** Commands for what a new cluster still lacks, in place of charts without lines. */
function FirstSteps({ overview }) {
  const missingCount = 3 -
    overview.nodes.filter(({ role }) => role === "data" || role === "witness").length;
  const steps = [
    ["Write a key", curlCommand(token.read() !== null)],
    ["Keep old versions of some keys for longer", cliCommand("retention set settings/ 30d")],
    missingCount > 0 && [
      `Tolerate a node failure: start ${many(missingCount, "more node")}, with unique names`,
      joinCommand(overview),
    ],
    overview.backupVerdict === null && [
      "Enable point-in-time recovery: start with an archive",
      "ankylo serve --archive s3://bucket/prefix",
    ],
  ].filter(Array.isArray);
  return htm`<${Section} title="First steps">
    ${steps.map(([what, text]) => htm`<p>${what}</p><${Command} text=${text} />`)}
    <${Credentials} />
  <//>`;
}

/** Has the archiver list an archive once, when the page opens. By itself, it notices deleted objects only within an hour. */
function ArchiveCheck({ target, isAtRisk }) {
  const listing = useAnswer(`/v1/admin/backups?${queryOf({ target })}`, 0, { timeoutMs: 60_000 });
  // Reading the failure keeps the frame from repeating a problem that the page lists.
  if (isAtRisk) void listing.problem;
  return null;
}

export function Overview({ overview, who, isAdmin }) {
  const { nodes, problems, shards } = overview;
  const { value: map } = useAnswer(ringPath(overview), 5000);
  const { value: happened } = useAnswer(isAdmin ? "/v1/events?limit=100" : null, 5000);
  const events = happened?.events ?? [];
  const isEmpty = isAdmin && !overview.standby &&
    map?.shards?.every(({ sizeBytes }) => sizeBytes === 0);
  return htm`
    ${
      isAdmin && !overview.standby &&
      overview.archives.map(({ target }) => htm`<${ArchiveCheck} key=${target} target=${target}
        isAtRisk=${["warning", "critical"].includes(overview.backupVerdict?.state)} />`)
    }
    <${Verdict} overview=${overview} />
    ${problems.length > 0 && htm`<${Todo} overview=${overview} />`}
    <${ConflictNotice} />
    <${Questions} overview=${overview} who=${who} isAdmin=${isAdmin} />
    <div class="columns">
      ${isEmpty ? htm`<${FirstSteps} overview=${overview} />` : htm`<${Load} events=${events} />`}
      <div>${map && htm`<${Ring} map=${map} nodes=${nodes} copies=${shards.copies} />`}</div>
      <${Section} title="Nodes">
        <${NodeTable} nodes=${nodes} most=${5} isOutdated=${overview.isOutdated} />
      <//>
      ${
        isAdmin && htm`<${Section} title="Recent events" end=${htm`<a href="#/activity">All</a>`}>
        <${Events} events=${events} most=${5} />
      <//>`
      }
    </div>`;
}
