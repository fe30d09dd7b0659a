/** `npm run schema`: writes every file and every table of the manual that follows from the source, or from a record of runs. */

import { readFileSync, writeFileSync } from 'node:fs'
import { readResults } from '../../bench/gate/result.ts'
import { toolVersion } from '../../src/base/version.ts'
import { readRecord, recordFile } from '../../test/slow/record.ts'
import { catalogueText } from './catalogue.ts'
import { commandTables } from './commands.ts'
import { findingTable } from './findings.ts'
import { figureTables, newestRelease, ofMinor, proofsOf, triedTable } from './gate.ts'
import { goRequests } from './go-requests.ts'
import { headline } from './headline.ts'
import { jsonSchemaText, keyTables } from './inventory.ts'
import { jsonSchemas } from './json-schemas.ts'
import { fileLimitTable } from './limits.ts'
import { withGenerated } from './markdown.ts'
import { pictureWithCaption, readPictured } from './pictured.ts'
import { releaseTable } from './releases.ts'
import { rulesPage } from './rules.ts'
import { describedRunbooks, runbookTable } from './runbooks.ts'
import { coreProofs, coreTable, otherTests, slowTestTable, storyTables } from './slow-tests.ts'
import { stepTables } from './steps.ts'

type Generated = [path: string, text: string]

const inRepository = (path: string): URL => new URL(`../../${path}`, import.meta.url)
const page = (path: string, ...texts: string[]): Generated => [
  path,
  withGenerated(readFileSync(inRepository(path), 'utf8'), texts),
]

const record = readRecord(recordFile)
const proofs = () => [...proofsOf(ofMinor(toolVersion(), readResults())), ...coreProofs(record, toolVersion())]
const newestResults = () => ofMinor(newestRelease(readResults()), readResults())

export const generatedFiles = async (): Promise<Generated[]> => [
  ['src/library/catalogue.ts', catalogueText()],
  ['docs/reference/rules.md', rulesPage()],
  ['src/cli/runbooks.json', `${JSON.stringify(describedRunbooks(), null, 2)}\n`],
  ['node-program/internal/requests/generated.go', goRequests()],
  ['inventory/schema.json', jsonSchemaText()],
  ...jsonSchemas().map(([file, text]): Generated => [`schema/${file}`, text]),
  page('docs/reference/inventory.md', keyTables()),
  page('docs/reference/commands.md', await commandTables()),
  page('docs/reference/runbooks.md', runbookTable()),
  page('docs/reference/steps.md', stepTables()),
  page('docs/reference/findings.md', findingTable()),
  page('docs/reference/releases.md', releaseTable()),
  page('docs/reference/limits.md', fileLimitTable()),
  ['src/cluster/cilium/tested.json', `${JSON.stringify(proofs(), null, 2)}\n`],
  page('docs/status.md', coreTable(record, toolVersion()), otherTests(record, toolVersion())),
  page('docs/testing.md', ...storyTables()),
  page('docs/reference/test-results.md', triedTable(readResults()), slowTestTable(record)),
  page('docs/reference/gate.md', ...figureTables(readResults())),
  page(
    'README.md',
    headline(newestResults(), toolVersion()),
    pictureWithCaption(readPictured()),
    coreTable(record, toolVersion()),
  ),
]

if (import.meta.main) for (const [path, text] of await generatedFiles()) writeFileSync(inRepository(path), text)
