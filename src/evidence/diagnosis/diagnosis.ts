import { z } from 'zod'
import type { Evidence } from '../baseline/evidence.ts'
import type { Connection } from '../baseline/observed/schema.ts'

/** A number that a finding rests on. */
const figureSchema = z.object({
  what: z.string(),
  value: z.number(),
  unit: z.enum(['ms', '%', '/s', '/min', '/h', 'packets', 'count', 'rules']),
  /** 95 % confidence interval, in the same unit. */
  interval: z.tuple([z.number(), z.number()]).readonly().exactOptional(),
  /** From this value on, the figure is a warning sign. */
  threshold: z.number().exactOptional(),
})
export type Figure = z.infer<typeof figureSchema>

/** One sign of a cause. `unknown`: it was not measured, and `figure` says why. */
const pointSchema = z.object({
  claim: z.string(),
  holds: z.enum(['true', 'false', 'unknown']),
  figure: z.string(),
})
export type Point = z.infer<typeof pointSchema>

const adviceSchema = z.object({
  text: z.string(),
  /** What can go wrong, or what it costs. */
  warning: z.string().exactOptional(),
  /** The command to type. */
  command: z.string().exactOptional(),
  /** Ready for `kubectl apply -f -`. */
  manifest: z.string().exactOptional(),
})
export type Advice = z.infer<typeof adviceSchema>

/** A table of figures that are compared side by side: policies by namespace, timing by node. */
const detailSchema = z.object({
  title: z.string(),
  head: z.array(z.string()).readonly(),
  /** Each row is as long as the head. */
  rows: z.array(z.array(z.string()).readonly()).readonly(),
})
export type Detail = z.infer<typeof detailSchema>

export const confidences = ['certain', 'likely', 'possible'] as const

/** What one rule found: what happens, the figures, how sure that is, what would disprove it, and what to do. */
export const diagnosisSchema = z.object({
  /** Id of the rule. */
  rule: z.string(),
  /** One line: "kube-router rejects connections while it rewrites its rules". */
  title: z.string(),
  what: z.string(),
  /** The nodes, pods and policies concerned. */
  where: z.array(z.string()).readonly(),
  /** When it began. null: before the evidence begins. */
  sinceMs: z.number().nullable(),
  /** See `confidenceOf`. */
  confidence: z.enum(confidences),
  figures: z.tuple([figureSchema], figureSchema).readonly(),
  points: z.array(pointSchema).readonly(),
  details: z.array(detailSchema).readonly().exactOptional(),
  /** An observation that would rule this cause out, as a statement. */
  disproof: z.string(),
  advice: z.array(adviceSchema).readonly(),
  /** Report, page, issue or code where the cause is described. */
  source: z.string(),
})
export type Diagnosis = z.infer<typeof diagnosisSchema>

/** As its rule gives it. */
export type Found = Omit<Diagnosis, 'rule'>

/** What a move to Cilium does to a cause. */
export const moveEffects = ['ends-it', 'keeps-it', 'unknown'] as const
type MoveEffect = (typeof moveEffects)[number]

/** A cause that has signs of its own, so it can be found although nothing fails. Pure. */
export interface Rule {
  /** kebab-case, and the file's name. */
  id: string
  move: MoveEffect
  judge(evidence: Evidence): Judgement
  /** Whether what it has found accounts for a failing connection. Absent: that can't be told. */
  explains?(failing: Connection, found: Found, evidence: Evidence): boolean
}

/** A cause that shows in a failing connection alone. Pure. */
export interface Cause extends Pick<Diagnosis, 'title' | 'what' | 'disproof'> {
  id: string
  /** Absent: the manual's list of causes. */
  source?: string
  move: MoveEffect
  explains(failing: Connection, evidence: Evidence): boolean
  /** Only this cause makes a connection fail in that way. Absent: that is always so. */
  isCertain?(failing: Connection): boolean
  advice(explained: readonly Connection[], evidence: Evidence): Advice[]
}

/** For a rule that names nodes: a node that it names did not pass the packets on. */
export const isStoppedThere = ({ trace }: Connection, { where }: Found): boolean =>
  trace?.place === 'node' && where.some((one) => one.split(':')[0] === `node ${trace.node}`)

interface Judgement {
  /** null: the evidence does not show this cause. */
  diagnosis: Found | null
  /** What was missing to judge this cause. */
  notMeasured: readonly string[]
}

/** The evidence does not show the cause, and nothing was missing to judge it. */
export const notFound: Judgement = { diagnosis: null, notMeasured: [] }

/** The evidence shows the cause. By default it is older than the evidence, and as sure as its points, which were read directly. */
export const diagnosed = (
  found: Omit<Found, 'sinceMs' | 'confidence'> & Partial<Found>,
  notMeasured: readonly string[] = [],
): Judgement => ({
  diagnosis: { sinceMs: null, confidence: confidenceOf(found.points, true) ?? 'possible', ...found },
  notMeasured,
})

/** A point from a measured yes or no. undefined: it could not be measured. */
export const point = (claim: string, holds: boolean | undefined, figure: string): Point => ({
  claim,
  holds: holds === undefined ? 'unknown' : holds ? 'true' : 'false',
  figure,
})

/**
 * How sure a rule may be, by the points that must hold if its cause is real. An unknown point never counts as true.
 * certain: all hold, and something was measured directly. likely: two thirds hold. possible: half hold.
 * @param measured the evidence has something that only this cause produces: a counter, a rule as it stands
 * @returns null: fewer than half hold, so the cause is not named
 */
export function confidenceOf(points: readonly Point[], measured: boolean): Diagnosis['confidence'] | null {
  const held = points.filter(({ holds }) => holds === 'true').length
  if (held === 0) return null
  if (held === points.length && measured) return 'certain'
  if (held * 3 >= points.length * 2) return 'likely'
  return held * 2 >= points.length ? 'possible' : null
}
