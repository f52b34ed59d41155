/**
 * Examples of the routes for watches, links and standbys.
 *
 * @module
 */
import { type Examples, startedJob, versionstamp } from "./example_parts.ts";

const fencing = {
  state: "fenced",
  successor: "http://standby:4512",
  promotedAt: "2026-11-23T08:05:00.000000Z",
  branchedAt: "2026-11-23T08:00:00.000000Z",
  otherPrimaries: [],
};

const switchoverStatus = {
  clusterId: "5f0c1d9e7b2a4c8d9e3f6a1b2c4d7e80",
  nextId: 1798371789497362,
  switchover: null,
  standby: null,
  requiresToken: true,
  hasArchive: true,
  indexCount: 0,
  keepsHistory: true,
  hasLinks: false,
  archivedVersion: null,
  archives: ["s3://backups/shop"],
  lastId: 0,
  followsTimelines: true,
  versionCeiling: null,
  readiness: null,
  isRehearsal: false,
};

const shownWrite = {
  op: "set",
  value: "hello",
  contentType: "text/plain",
  expiresAt: null,
  cluster: "east",
  versionstamp,
  time: "2026-12-27T11:43:09.497361Z",
  node: "node1",
  token: "app",
};

const link = {
  name: "west",
  url: "https://west.example:4512",
  prefixes: [{ prefix: "city/" }],
  direction: "both",
  bytesPerSecond: 0,
  state: "running",
  reason: null,
  detail: null,
  since: "2026-12-27T11:43:09.497361Z",
  lagMs: 40,
  waitingKeys: 2,
  waitingBytes: 96,
  receivedUpTo: "2026-12-27T11:52:40.112000Z",
  firstCopy: false,
  copies: [],
  clockAheadMs: 1,
  conflicts: 0,
};

const standby = {
  from: "file:///backups/shop",
  past: "20261227T114309-0b8d37e5",
  time: "2026-12-27T11:43:09.497361Z",
  lagMs: 1200,
  delay: "0s",
  paused: false,
  until: null,
  ended: null,
  warnings: [],
  notRestored: [],
  waiting: null,
};

export const replicationExamples: Examples = {
  watchKeys: {
    url: "/v1/watch?prefix=city/",
    response: `event: delete\nid: ${versionstamp}\ndata: ${
      JSON.stringify({ key: "city/vienna", versionstamp })
    }\n\n`,
  },
  listConflicts: {
    url: "/v1/conflicts?key=greeting",
    response: {
      conflicts: [{
        id: "hpgt2k0a1b-1x.Z3JlZXRpbmc",
        key: "greeting",
        shown: shownWrite,
        lost: { ...shownWrite, value: "hi", cluster: "west" },
      }],
      cursor: null,
    },
  },
  decideConflict: {
    url: "/v1/conflicts/hpgt2k0a1b-1x.Z3JlZXRpbmc",
    body: { take: "lost" },
    response: { versionstamp },
  },
  getLinks: { url: "/v1/admin/links", response: { name: "east", links: [link] } },
  getLink: { url: "/v1/admin/links/west", response: link },
  putLink: {
    url: "/v1/admin/links/west",
    body: { url: "https://west.example:4512", as: "east", prefixes: ["city/"] },
    response: link,
  },
  pauseLink: { url: "/v1/admin/links/west/pause", response: { done: true } },
  resumeLink: {
    url: "/v1/admin/links/west/resume",
    body: { token: "ank_aceb41ecc33bd91a_SECRET" },
    response: { done: true },
  },
  waitForLink: {
    url: "/v1/admin/links/west/wait",
    body: {},
    response: { done: true, upTo: "00065cfc3a1b2c000000" },
  },
  removeLink: { url: "/v1/admin/links/west?force=true", response: { done: true } },
  checkLink: {
    url: "/v1/admin/links/west/check",
    response: startedJob("linkCheck", { name: "west" }),
  },
  answerLink: { url: "/v1/link" },
  forgetArchive: {
    url: "/v1/admin/archive?target=file:///backups/old",
    response: { forgotten: true },
  },
  getStandby: { url: "/v1/admin/standby", response: standby },
  startRestore: {
    url: "/v1/admin/standby",
    body: { from: "file:///backups/shop", to: "2026-12-27T11:43:09.497361Z" },
    response: startedJob("restore", { from: "file:///backups/shop" }),
  },
  promoteStandby: {
    url: "/v1/admin/standby/promote",
    body: { force: false },
    response: startedJob("promotion", {}),
  },
  promoteStandbyTo: {
    url: "/v1/admin/standby/promote/to",
    body: { to: "latest" },
    response: startedJob("promotion", {}),
  },
  rehearsePromotion: {
    url: "/v1/admin/standby/promote/rehearsal",
    body: { to: "latest" },
    response: startedJob("promotion", {}),
  },
  checkPromotion: {
    url: "/v1/admin/standby/promote/check",
    body: { to: "latest" },
    response: {
      replayedUpTo: standby.time,
      time: standby.time,
      archivedUpTo: standby.time,
      effects: [`the promoted cluster archives to ${standby.from}`],
      fencing: { fenced: [standby.past], unfenced: [] },
      leftBehind: [],
      warnings: [],
      refusal: null,
    },
  },
  pauseStandby: { url: "/v1/admin/standby/pause", response: { ...standby, paused: true } },
  resumeStandby: { url: "/v1/admin/standby/resume", body: { delay: "0s" }, response: standby },
  getFencing: { url: "/v1/admin/fencing", response: fencing },
  overrideFencing: {
    url: "/v1/admin/fencing/override",
    response: { ...fencing, state: "overridden" },
  },
  dismissFencing: {
    url: "/v1/admin/fencing/dismiss",
    response: { ...fencing, state: "concurrent" },
  },
  listDivergedWrites: {
    url: "/v1/admin/fencing/writes",
    response: { lines: [], declarationCount: 0, gap: null, next: null },
  },
  getSwitchover: { url: "/v1/admin/switchover", response: switchoverStatus },
  runSwitchoverStep: {
    url: "/v1/admin/switchover",
    body: {
      step: "abort",
      clusterId: switchoverStatus.clusterId,
      id: 1798371789497361,
      force: false,
    },
    response: {
      ...switchoverStatus,
      switchover: {
        id: 1798371789497361,
        phase: "aborted",
        lastVersion: 0,
        successor: "http://standby:4512",
        standbyId: "9647c32606b4950dbca1f5004709b198",
        timeline: "20261227T114309-0b8d37e5",
      },
    },
  },
};
