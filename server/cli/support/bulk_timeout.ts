/**
 * The timeout for the requests of a command that processes many keys.
 *
 * @module
 */

/** With the server's default, one slow request among thousands would end the command on a busy cluster. */
export const bulkTimeout = { "ankylo-timeout": "60s" } as const;
