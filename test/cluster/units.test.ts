import { globSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'

test('no unit of ours starts with a shell, whose programs SELinux would confine', () => {
  const scripts = globSync(
    join(import.meta.dirname, '../../src/{rollback,moves,traffic,changes,cluster,model,evidence}/**/*.sh'),
  )
  const started = scripts.flatMap((file) => {
    const text = readFileSync(file, 'utf8').replaceAll('\\\n', '')
    return [...text.matchAll(/^(?:Exec[A-Za-z]+=|(?:exec )?systemd-run .*? -- +)(\S+)/gm)].map(([, program]) => program)
  })
  expect(new Set(started)).toEqual(new Set(['/usr/bin/env']))
})
