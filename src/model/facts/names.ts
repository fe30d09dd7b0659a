import { z } from 'zod'

/*
 * Names that come from a node, or from the journal of a run. Files are read, written and backed up under these names, as
 * root.
 */

const isPath = (text: string) => text.startsWith('/') && !text.includes('\0') && !text.split('/').includes('..')

/** An absolute path without `..`. */
export const pathSchema = z.string().refine(isPath, {
  error: ({ input }) => `expected an absolute path without "..", got ${JSON.stringify(String(input).slice(0, 80))}`,
})

/** K3s' systemd unit, without its suffix: the installer's names begin with `k3s`. */
export const k3sUnitSchema = z.string().regex(/^k3s[\w:.@\\-]*$/, 'expected the name of a unit that begins with "k3s"')

/** It names folders and units on every node, so it can't be any word. */
export const runIdSchema = z.string().regex(/^\d{8}-\d{6}-[0-9a-f]{4}$/)
