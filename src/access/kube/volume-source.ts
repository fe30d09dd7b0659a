/** Where a volume's data is. A PersistentVolume and a volume in a pod's own spec say that with the same keys. */
import { z } from 'zod'

const text = z.string().nullish()
export const volumeSource = z.object({
  nfs: z.object({ server: text }).nullish(),
  csi: z.object({ driver: z.string(), volumeAttributes: z.object({ server: text, source: text }).nullish() }).nullish(),
  iscsi: z.object({ targetPortal: text }).nullish(),
  mountOptions: z.array(z.string()).nullish(),
})
type Source = z.infer<typeof volumeSource>

export const kindOf = ({ nfs, csi, iscsi }: Source): string => csi?.driver ?? (nfs ? 'nfs' : iscsi ? 'iscsi' : 'other')

/** From `HOST`, `HOST:PORT`, `[IPV6]:PORT` or SMB's `//HOST/SHARE`. Other drivers may keep anything under these keys. */
export function serverOf({ nfs, csi, iscsi, mountOptions }: Source): { server?: string; port?: number } {
  const { server, source } = (/^(nfs|smb)\.csi\.k8s\.io$/.test(csi?.driver ?? '') && csi?.volumeAttributes) || {}
  const given = nfs?.server ?? iscsi?.targetPortal ?? server ?? source
  if (!given) return {}
  const url = URL.parse(`x://${given.replace(/^\/\//, '')}`) ?? URL.parse(`x://[${given}]`)
  if (!url?.hostname) return {}
  const port = Number(/(?:^|,)port=(\d{1,5})(?:,|$)/.exec(mountOptions?.join() ?? '')?.[1] ?? url.port)
  return { server: url.hostname.replace(/^\[|\]$/g, '').toLowerCase(), ...(port > 0 && { port }) }
}
