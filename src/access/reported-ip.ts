import { isIP } from 'node:net'

/**
 * An address that a node reported of itself or its pods; null: it is none. Other nodes connect to it, as root, so nothing else may be
 * in its place.
 */
export const reportedIp = (text: string | null | undefined): string | null => (text && isIP(text) !== 0 ? text : null)
