/**
 * Examples of the routes for tokens and the audit log.
 *
 * @module
 */
import { type Examples, startedJob } from "./example_parts.ts";

const issuedToken = {
  id: "aceb41ecc33bd91a",
  token: "ank_aceb41ecc33bd91a_SECRET",
  expiresAt: "2027-01-26T11:43:10.807234Z",
};

const listedToken = {
  id: "aceb41ecc33bd91a",
  name: "app",
  source: "made",
  rights: [{ prefix: "city/", can: "write" }],
  tenant: "aceb41ecc33bd91a",
  expiresAt: "2027-01-26T11:43:10.807234Z",
  requestsPerSecond: null,
  createdBy: "token",
  createdAt: "2026-12-27T11:43:10.807234Z",
  lastUsedAt: null,
  oldSecretUntil: null,
};

export const accessExamples: Examples = {
  createToken: {
    url: "/v1/admin/tokens",
    body: { name: "app", rights: [{ prefix: "city/", can: "write" }], ttl: "30d" },
    response: issuedToken,
  },
  listTokens: {
    url: "/v1/admin/tokens",
    response: { tokens: [listedToken] },
  },
  rotateToken: {
    url: "/v1/admin/tokens/aceb41ecc33bd91a/rotate",
    body: { keepOld: "1h" },
    response: issuedToken,
  },
  setTokenLimit: {
    url: "/v1/admin/tokens/aceb41ecc33bd91a/limit",
    body: { requestsPerSecond: 100 },
    response: { ...listedToken, requestsPerSecond: 100 },
  },
  removeTokenLimit: { url: "/v1/admin/tokens/aceb41ecc33bd91a/limit", response: listedToken },
  revokeToken: {
    url: "/v1/admin/tokens/aceb41ecc33bd91a",
    response: { revoked: ["aceb41ecc33bd91a"] },
  },
  getToken: {
    url: "/v1/token",
    response: {
      id: "token",
      name: "token",
      source: "given",
      rights: [{ prefix: "", can: "admin" }],
      tenant: "token",
      expiresAt: null,
      requestsPerSecond: null,
    },
  },
  getAuditSeals: {
    url: "/v1/admin/audit",
    response: { clusterId: "239462c263566bca377b5666bc53900b", seals: [] },
  },
  startAuditCheck: { url: "/v1/admin/audit/verify", response: startedJob("auditCheck", {}) },
};
