/**
 * What a rollback's checks compare the cluster with, in a take-over. That run is planned from the cluster as it is by then, so its plan
 * takes the owner's changes for the move's. Each server keeps this record. It is only compared, and never applied. Pure.
 */
import semver from 'semver'
import { z } from 'zod'
import type { Facts, NodeFacts } from '../../model/facts/facts.ts'

const releaseSchema = z.object({
  install: z.enum(['helm-chart-object', 'helm']),
  versions: z
    .array(z.string().refine((version) => semver.valid(version) === version))
    .min(1)
    .max(100),
  /** Each set of values that the move and its stages install, in YAML, with marks in place of secrets. */
  valueSets: z.array(z.string()).min(1).max(100),
})
export type MoveRelease = z.infer<typeof releaseSchema>

const flag = z
  .string()
  .regex(/^[\w.:/, -]{0,200}$/)
  .exactOptional()

const flagsSchema = z.object({
  'flannel-backend': flag,
  'disable-network-policy': flag,
  'disable-kube-proxy': flag,
  'cluster-cidr': flag,
})

export const moveStartSchema = z.object({
  /** The CiliumNetworkPolicies that existed before the move. */
  policies: z.array(z.string().max(600)),
  /** The NetworkPolicies that existed before the move, if no node had kube-router's rules. Absent: a node had them, or it is not known. */
  unenforced: z.array(z.string().max(600)).exactOptional(),
  /** The nodes whose firewall closed flannel's port before the move. Absent: none did, or it is not known. */
  closingFlannelPort: z.array(z.string().max(600)).exactOptional(),
  /** The server's own, before the move. */
  flags: flagsSchema,
  /** Absent: it is not known what the move installs. */
  release: releaseSchema.exactOptional(),
})
export type MoveStart = z.infer<typeof moveStartSchema>

declare module '../../model/facts/facts.ts' {
  interface Facts {
    /** By server. Only the facts of a take-over have it. */
    moveStart?: Record<string, MoveStart>
  }
}

export const flagValues = (flags: NodeFacts['k3s']['flags']): MoveStart['flags'] =>
  Object.fromEntries(flagsSchema.keyof().options.flatMap((key) => (flags[key] ? [[key, flags[key].value]] : [])))

/** From the facts of the run's plan. */
export const policiesBeforeMove = ({ moveStart, installation }: Facts): string[] =>
  moveStart ? Object.values(moveStart).flatMap(({ policies }) => policies) : (installation?.policies ?? [])

/** @param planned the facts of the run's plan */
export function flagsBeforeMove(planned: Facts, server: string): Record<string, string | undefined> {
  return { ...flagValues(planned.nodes[server]?.k3s.flags ?? {}), ...planned.moveStart?.[server]?.flags }
}

/** All that these say together. undefined: there are none. */
export function mergedRelease(releases: readonly MoveRelease[]): MoveRelease | undefined {
  const all = (key: 'versions' | 'valueSets') => [...new Set(releases.flatMap((one) => one[key]))]
  return releases[0] && { install: releases[0].install, versions: all('versions'), valueSets: all('valueSets') }
}
