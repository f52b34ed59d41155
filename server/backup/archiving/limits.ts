/**
 * Default limits of log archiving.
 *
 * @module
 */

/** The default backlog limit. It also applies to an archive that no node ships to, which is then forgotten. */
export const backlogBytesDefault: number = 8 * 1_073_741_824;
