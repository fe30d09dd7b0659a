import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { afterAll, expect, test } from 'vitest'
import { shellFile } from '../../src/base/shell-file.ts'

const folder = mkdtempSync(join(tmpdir(), 'shell-file-'))
afterAll(() => rmSync(folder, { recursive: true }))

/** The text that a node gets of `main`. */
function sent(files: Record<string, string>, main: string): string {
  for (const [name, text] of Object.entries(files)) writeFileSync(join(folder, name), text)
  return shellFile(pathToFileURL(join(folder, 'caller.ts')).href, `./${main}`)
}

test('the comment at the top is for readers; later comments stay', () => {
  expect(sent({ 'top.sh': '# What it does.\n# $1: a name.\n\n# why\necho "$1"\n' }, 'top.sh')).toBe('# why\necho "$1"')
  expect(sent({ 'program.sh': '#!/bin/sh\n# What it does.\n\necho\n' }, 'program.sh')).toMatch(/^#!\/bin\/sh\n/)
})

test('other files that it uses are put in their place, in quotes where the shell would read them as a word', () => {
  const files = {
    'main.sh': `. ./functions.sh\nawk "$(cat ./program.awk)" "$(cat /proc/uptime)"\n`,
    'functions.sh': '# shellcheck shell=sh\n\nsay() { echo "$1 $$ $&"; }\n',
    'program.awk': '# Prints.\n\n{ print "it\'s" }\n',
  }
  expect(sent(files, 'main.sh')).toBe(`say() { echo "$1 $$ $&"; }\nawk '{ print "it'\\''s" }' "$(cat /proc/uptime)"`)
})
